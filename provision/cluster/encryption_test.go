package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// The prefix of a stored value names its encryption key, and includes none of the value's data.
func TestStoredPrefix(t *testing.T) {
	for value, want := range map[string]string{
		"":                                      "",
		"k8s\x00\n\x0c":                         "",
		`{"apiVersion":"v1"}`:                   "{",
		"k8s:enc:secretbox:v1:2026-11:\x01\x02": "k8s:enc:secretbox:v1:2026-11:",
		"k8s:enc:aescbc:v1:a:b:c":               "k8s:enc:aescbc:v1:a:",
		"k8s:enc:kms:v2:vault:\x0a":             "k8s:enc:kms:v2:vault:",
		"k8s:enc:secretbox:v1:without end":      "k8s:enc:",
		"k8s:enc:" + strings.Repeat("x", 5000):  "k8s:enc:",
	} {
		if got := storedPrefix([]byte(value)); got != want {
			t.Errorf("%.40q begins with %q, want %q", value, got, want)
		}
	}
}

// An API server reports the digest of the encryption configuration that it has loaded. Before 1.34,
// it reports only the load time.
func TestHasRead(t *testing.T) {
	const (
		reloads = `apiserver_encryption_config_controller_automatic_reload_last_timestamp_seconds{apiserver_id_hash="sha256:1",status="%s"} %d` + "\n"
		info    = `apiserver_encryption_config_controller_last_config_info{apiserver_id_hash="sha256:1",hash="sha256:%s"} 1` + "\n"
		start   = "process_start_time_seconds %d.25\n"
	)
	since := time.Unix(1000, 0)
	for _, tt := range []struct {
		name, metrics string
		want          string // "" if the file was loaded
	}{
		{"it tells", fmt.Sprintf(info, "abc"), ""},
		{"another file", fmt.Sprintf(info, "def"), "not read it yet"},
		{"another file, read later", fmt.Sprintf(reloads, "success", 2000) + fmt.Sprintf(info, "def") + fmt.Sprintf(start, 2000), "not read it yet"},
		{"refused", fmt.Sprintf(reloads, "failure", 2000) + fmt.Sprintf(info, "def"), "an attempt failed"},
		{"refused before", fmt.Sprintf(reloads, "failure", 500) + fmt.Sprintf(info, "def"), "not read it yet"},
		{"older, read since", fmt.Sprintf(reloads, "success", 2000) + fmt.Sprintf(start, 10), ""},
		{"older, started since", fmt.Sprintf(start, 1000), ""},
		{"older, read before", fmt.Sprintf(reloads, "success", 999) + fmt.Sprintf(start, 10), "not read it yet"},
		{"nothing", "", "not read it yet"},
	} {
		metrics, err := readMetrics(strings.NewReader("# HELP x\nx{a=\"b\"} 1\n"+tt.metrics), []string{metricRead, metricReloads, metricStart})
		if err != nil {
			t.Fatal(err)
		}
		err = hasRead(metrics, "abc", since)
		if (err == nil) != (tt.want == "") || err != nil && (!errors.Is(err, ErrNotRead) || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: %v, want %q", tt.name, err, tt.want)
		}
	}
}

// TestRealEncryption rewrites more than one page of objects with a real API server and etcd.
func TestRealEncryption(t *testing.T) {
	etcd, apiserver := binary(t, "KINSTALL_ETCD"), binary(t, "KINSTALL_KUBE_APISERVER")
	ca := newTestCA(t)
	ports := freePorts(t, 3)
	client, peer := fmt.Sprintf("http://127.0.0.1:%d", ports[0]), fmt.Sprintf("http://127.0.0.1:%d", ports[1])
	server := Server{Name: "shaolin", Address: net.JoinHostPort("127.0.0.1", fmt.Sprint(ports[2])), Dial: direct}
	members := []Member{{Name: "shaolin", ClientURL: client, Dial: direct}}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	start(t, etcd, "--data-dir", ca.path("etcd"), "--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer, "--log-level", "warn")
	ca.issueFiles(t, "apiserver", "127.0.0.1", "kubernetes.default.svc")
	ca.issueFiles(t, "sa")
	file := ca.path("encryption.yaml")
	secret := []byte("0123456789abcdef0123456789abcdef")
	clear, key := resource.InTheClear(), resource.StorageKey{Provider: "secretbox", Name: "2026-11"}
	write := func(keys ...resource.StorageKey) (digest string) {
		t.Helper()
		text, err := resource.Keyring{"secrets": keys}.Render(func(string) ([]byte, error) { return secret, nil })
		if err == nil {
			err = os.WriteFile(file, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return resource.SHA256(text)
	}
	run := func() func() {
		return start(t, apiserver, "--etcd-servers", client, "--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1", "--secure-port", fmt.Sprint(ports[2]),
			"--tls-cert-file", ca.path("apiserver.crt"), "--tls-private-key-file", ca.path("apiserver.key"), "--client-ca-file", ca.path("ca.crt"),
			"--service-account-issuer", "https://kubernetes.default.svc", "--service-account-key-file", ca.path("sa.key"), "--service-account-signing-key-file", ca.path("sa.key"),
			"--service-cluster-ip-range", "10.96.0.0/16", "--authorization-mode", "RBAC", "--disable-admission-plugins", "ServiceAccount",
			"--endpoint-reconciler-type", "none", "--encryption-provider-config", file, "--encryption-provider-config-automatic-reload=true")
	}
	stored := func() fact.Stored {
		t.Helper()
		found, err := StoredObjects(ctx, members, nil, "secrets")
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	const many = rewritePage + 20

	digest := write(clear, key)
	stop := run()
	instance := Instance{Server: server, TLS: ca.clientTLS(t)}
	eventually(ctx, t, func() error { return instance.Ready(ctx, nil) })
	if err := instance.HasRead(ctx, digest, time.Now()); err != nil {
		t.Errorf("it has read another file: %v", err)
	}
	if err := instance.HasRead(ctx, resource.SHA256(nil), time.Now()); !errors.Is(err, ErrNotRead) {
		t.Errorf("it has read a file that there is none of: %v", err)
	}
	c := newClient(t, ca, server)
	for i := range many {
		if _, err := c.secrets.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("s", i)}, StringData: map[string]string{"a": "hunter2"}}, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if found := stored(); found.Count < many || !found.All("") || found.All(key.Prefix()) {
		t.Errorf("unencrypted: %+v", found)
	}
	stop()

	digest = write(key, clear)
	stop = run()
	eventually(ctx, t, func() error { return instance.Ready(ctx, nil) })
	if err := instance.HasRead(ctx, digest, time.Now()); err != nil {
		t.Errorf("it has read another file: %v", err)
	}
	c = newClient(t, ca, server)
	if _, err := c.secrets.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "new"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if found := stored(); found.All("") || found.All(key.Prefix()) || found.Last != key.Prefix() {
		t.Errorf("some are encrypted: %+v", found)
	}
	var said []string
	began := time.Now()
	if err := c.Rewrite(ctx, "secrets", func(text string) { said = append(said, text) }); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s in %s", said[len(said)-1], time.Since(began).Round(time.Millisecond))
	if len(said) < 2 || !strings.HasPrefix(said[0], fmt.Sprintf("%d of ", rewritePage)) {
		t.Errorf("said: %v", said)
	}
	if found := stored(); !found.All(key.Prefix()) || found.Count < many {
		t.Errorf("rewritten: %+v", found)
	}
	// Objects that are already encrypted correctly are not written again.
	before, err := c.secrets.Get(ctx, "s1", metav1.GetOptions{})
	if err == nil {
		err = c.Rewrite(ctx, "secrets", func(string) {})
	}
	if err != nil {
		t.Fatal(err)
	}
	if after, err := c.secrets.Get(ctx, "s1", metav1.GetOptions{}); err != nil || after.ResourceVersion != before.ResourceVersion || string(after.Data["a"]) != "hunter2" {
		t.Errorf("rewritten twice: %s, then %s (%v)", before.ResourceVersion, after.ResourceVersion, err)
	}
	stop()
}
