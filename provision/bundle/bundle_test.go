package bundle

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/provision/release"
)

func storeOf(t *testing.T, source string) *release.Store {
	t.Helper()
	store, err := release.New(release.Config{CacheDir: t.TempDir(), Source: source})
	if err != nil {
		t.Fatal(err)
	}
	return store
}

// An incremental bundle contains only the changed files, and together with the first bundle it
// provides all files. A file that is altered after bundling is rejected, even without a lock file.
func TestArchives(t *testing.T) {
	ctx, store := t.Context(), storeOf(t, "")
	var archives, packed []string
	site := ""
	for _, systems := range []map[string]string{{"a": "same", "b": "old"}, {"a": "same", "b": "new"}} {
		dir, archive := t.TempDir(), filepath.Join(t.TempDir(), "site.tar")
		for system, content := range systems {
			if _, err := store.AddPackages(ctx, dir, system, func(w io.Writer) error { _, err := io.WriteString(w, content); return err }); err != nil {
				t.Fatal(err)
			}
		}
		archives = append(archives, archive)
		var err error
		if packed, err = Pack(ctx, store, dir, site, archive); err == nil {
			site, err = Unpack(ctx, store, archives)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if fmt.Sprint(packed) != "[packages/b.tar packages/b.tar.sha256]" {
		t.Errorf("the second has %q", packed)
	}
	fetch := func(system string) (string, error) {
		digest, _ := storeOf(t, site).Packages(ctx, system)
		return storeOf(t, site).Fetch(ctx, release.PackagesLocation(system), digest, nil)
	}
	for system, want := range map[string]string{"a": "same", "b": "new"} {
		file, err := fetch(system)
		if got, _ := os.ReadFile(file); string(got) != want {
			t.Fatalf("%s: %q, %v", system, got, err)
		}
		os.WriteFile(file, []byte("altered"), 0o600)
		if _, err := fetch(system); !errors.As(err, new(*release.MismatchError)) {
			t.Errorf("altered: %v", err)
		}
	}
}

func TestBadArchives(t *testing.T) {
	for want, header := range map[string]tar.Header{
		`"../above" is not a regular file inside the bundle`: {Name: "../above"},
		`"link" is not a regular file inside the bundle`:     {Name: "link", Typeflag: tar.TypeSymlink, Linkname: ".."},
		`"cut": unexpected EOF`:                              {Name: "cut", Size: 9},
	} {
		var content bytes.Buffer
		store, file := storeOf(t, ""), filepath.Join(t.TempDir(), "site.tar")
		if err := errors.Join(tar.NewWriter(&content).WriteHeader(&header), os.WriteFile(file, content.Bytes(), 0o600)); err != nil {
			t.Fatal(err)
		}
		_, err := Unpack(t.Context(), store, []string{file})
		if left, _ := filepath.Glob(store.CacheDir() + "/bundles/*"); err == nil || !strings.Contains(err.Error(), want) || len(left) > 0 {
			t.Errorf("%s: %v; left: %q", header.Name, err, left)
		}
	}
}

func TestOpen(t *testing.T) {
	for command, want := range map[string]string{
		"echo debian/12//x86_64 #":               "debian-12-amd64",
		"echo ubuntu/24.04/debian/aarch64 #":     "ubuntu-24.04-arm64",
		"echo rocky/9.4/rhel centos/x86_64 #":    "rocky-9-amd64",
		"echo alpine/3.20//x86_64 #":             "but hosts must run Debian 12",
		"true":                                   "like `docker run -i`",
		"echo connection refused >&2; exit 25 #": "exit status 25:\nconnection refused",
	} {
		if m, err := Open(t.Context(), command); err == nil && m.System != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v", command, m, err)
		}
	}
}
