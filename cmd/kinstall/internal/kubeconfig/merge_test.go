package kubeconfig

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/kinstall/kinstall/provision/pki"
)

func TestMerge(t *testing.T) {
	t.Chdir(t.TempDir())
	config := func(cluster, server, ca, namespace, key string) []byte {
		return pki.KubeconfigWithNodes(cluster, server, nil, "", namespace, []byte(ca), nil, []byte(key))
	}
	if err := errors.Join(os.WriteFile("first", config("other", "o", "o", "", "1"), 0o644), os.WriteFile("second", config("prod", "p", "p", "shop", "2"), 0o644)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBECONFIG", "missing:first:second")
	for _, c := range []struct {
		name   string
		config []byte
		force  bool
		want   string // FILE CONTEXT SERVER NAMESPACE KEY; or the error
	}{
		{"a rotation", config("prod", "p", "p and new", "", "3"), false, "first other o  1, second prod p shop 3"},
		{"a new cluster", config("test", "t", "t", "", "4"), false, "first other o  1, second prod p shop 3, first test t  4"},
		{"a namesake", config("prod", "p", "x", "", "5"), false, "another cluster or login: cluster prod"},
		{"a namesake with -force", config("prod", "x", "x", "", "5"), true, "first other o  1, second prod x shop 5, first test t  4<nil> [cluster prod, used by the context prod]"},
	} {
		merged, refused := Merge(c.config, "", c.force)
		all, err := clientcmd.NewDefaultClientConfigLoadingRules().Load()
		if err != nil || all.CurrentContext != "other" {
			t.Fatalf("%s: %v, %v", c.name, all, err)
		}
		var got []string
		for _, name := range slices.Sorted(maps.Keys(all.Contexts)) {
			login := all.AuthInfos[all.Contexts[name].AuthInfo]
			got = append(got, strings.Join([]string{login.LocationOfOrigin, name, all.Clusters[name].Server, all.Contexts[name].Namespace, string(login.ClientKeyData)}, " "))
		}
		if text := fmt.Sprint(strings.Join(got, ", "), refused, merged.Replaced); !strings.Contains(text, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, text, c.want)
		}
	}
	if info, err := os.Stat("second"); err != nil || info.Mode() != 0o600 {
		t.Errorf("the file with the key: %v, %v", info, err)
	}
}

func TestMergeIntoLockedFile(t *testing.T) {
	t.Chdir(t.TempDir())
	const old = "{apiVersion: v1, kind: Config, clusters: [{name: prod, cluster: {server: p, certificate-authority: ca.crt}}]}"
	if err := os.CopyFS(".", fstest.MapFS{"config": {Data: []byte(old)}, "ca.crt": {Data: []byte("ca")}, "config.lock": {}}); err != nil {
		t.Fatal(err)
	}
	for _, locked := range []bool{true, false} {
		_, err := Merge(pki.KubeconfigWithNodes("prod", "p", nil, "", "", []byte("ca"), nil, nil), "config", false)
		if copies, _ := filepath.Glob("*.backup"); (err != nil) != locked || (len(copies) == 1) != locked {
			t.Errorf("locked: %t; got %v and the copies %v", locked, err, copies)
		}
		_ = os.Remove("config.lock")
	}
}

func TestMergeRefusesAnotherFile(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("values.yaml", []byte("replicas: 2\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := Merge(pki.KubeconfigWithNodes("prod", "p", nil, "", "", []byte("ca"), nil, nil), "values.yaml", true)
	if content, _ := os.ReadFile("values.yaml"); !strings.Contains(fmt.Sprint(err), "not a kubeconfig") || string(content) != "replicas: 2\n" {
		t.Errorf("got %v, and the content %q", err, content)
	}
}
