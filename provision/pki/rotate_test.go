package pki

import (
	"crypto/x509"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
)

// Each rotation stage is prepared in memory, saved, and read by the next run. A certificate that is
// issued during one stage is trusted during that stage and the next.
func TestRotate(t *testing.T) {
	for _, options := range []Options{{}, phrase("correct horse", new([]bool))} {
		dir := filepath.Join(t.TempDir(), "pki")
		openIt := func() *Store {
			t.Helper()
			s, err := Open(dir, options)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		s := openIt()
		for _, a := range all {
			if err := s.Create(a); err != nil {
				t.Fatal(err)
			}
		}
		for _, a := range all {
			part := resource.PartCertificate
			if a.CommonName == "" {
				part = resource.PartPublicKey
			}
			bytes := func(s *Store, part resource.Part) string {
				t.Helper()
				text, err := s.Bytes(a.Name, part)
				if err != nil {
					t.Fatal(err)
				}
				return string(text)
			}
			old := openIt()
			files := tree(t, dir)
			for _, stage := range []struct {
				name    resource.Stage
				trusted int
				oldKey  bool
			}{{resource.StageTrust, 2, true}, {resource.StageSign, 2, false}, {resource.StageForget, 1, false}} {
				s := openIt()
				if err := s.Advance(a); err != nil {
					t.Fatalf("%s: %s: %v", a.Name, stage.name, err)
				}
				if got := s.Stage(a.Name); got != stage.name {
					t.Fatalf("%s: stage %q, want %q", a.Name, got, stage.name)
				}
				if !maps.Equal(tree(t, dir), files) {
					t.Fatalf("%s: %s: planning has changed files", a.Name, stage.name)
				}
				if err := s.Save(a.Name); err != nil {
					t.Fatal(err)
				}
				again := openIt()
				for _, p := range []resource.Part{part, resource.PartPrivateKey, resource.PartOwn} {
					if bytes(s, p) != bytes(again, p) {
						t.Errorf("%s: %s: the %s is read as another one than was planned", a.Name, stage.name, p)
					}
				}
				if n := strings.Count(bytes(again, part), "-----BEGIN"); n != stage.trusted {
					t.Errorf("%s: %s: %d are trusted, want %d", a.Name, stage.name, n, stage.trusted)
				}
				if n := strings.Count(bytes(again, resource.PartOwn), "-----BEGIN"); n != 1 {
					t.Errorf("%s: %s: %d certificates as its own", a.Name, stage.name, n)
				}
				if a.CommonName == "" && bytes(again, resource.PartVRRPPassword) != bytes(old, resource.PartVRRPPassword) {
					t.Errorf("%s: load balancers would no longer know each other", stage.name)
				}
				if same := bytes(again, resource.PartPrivateKey) == bytes(old, resource.PartPrivateKey); same != stage.oldKey {
					t.Errorf("%s: %s: the old key signs: %v", a.Name, stage.name, same)
				}
				if options.Encryption != nil && !again.Encrypted(a.Name) {
					t.Errorf("%s: %s: its key is stored unencrypted", a.Name, stage.name)
				}
				if a.CommonName != "" {
					trusts(t, again, a.Name, again)
					if stage.trusted == 2 {
						trusts(t, again, a.Name, old)
					}
					if stage.name == resource.StageTrust {
						next := openIt()
						if err := next.Advance(a); err != nil {
							t.Fatal(err)
						}
						trusts(t, again, a.Name, next)
					}
				}
				files = tree(t, dir)
			}
			for name := range files {
				if strings.Contains(name, "next") {
					t.Errorf("%s is left over", name)
				}
			}
		}
	}
}

// The function trusts checks that the first store's CA file accepts a certificate that the second
// store issues.
func trusts(t *testing.T, host *Store, name string, signer *Store) {
	t.Helper()
	text, _, err := signer.Issue(t.Context(), resource.Certificate{Authority: name, CommonName: "x", Client: true, Validity: year})
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(host.Certificate(name))
	if _, err := certificate(t, text).Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		t.Errorf("%s: %v", name, err)
	}
}

// If a run is killed between writing the new key and the new certificate, the next run starts the
// rotation again.
func TestRotateKilled(t *testing.T) {
	dir, etcd := filled(t, "etcd"), all[1]
	s := open(t, dir)
	if err := s.Advance(etcd); err != nil {
		t.Fatal(err)
	}
	public := filepath.Join(dir, "etcd-ca.crt")
	before, err := os.ReadFile(public)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Save("etcd"); err != nil {
		t.Fatal(err)
	}
	write(t, public, string(before), 0o644) // restore the old certificate, as if only the key had been written
	for _, want := range []resource.Stage{resource.StageTrust, resource.StageSign, resource.StageForget, resource.StageTrust} {
		s := open(t, dir)
		if err := s.Advance(etcd); err != nil || s.Stage("etcd") != want {
			t.Fatalf("stage %q (%v), want %q", s.Stage("etcd"), err, want)
		}
		if err := s.Save("etcd"); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRotateRefuses(t *testing.T) {
	root := (*node)(nil).below(t, "root", nil)
	own := root.below(t, "own", nil)
	dir := placed(t, "etcd", own.key, own.pem(), root.pem())
	s := open(t, dir)
	if err := s.Advance(all[1]); err == nil || !strings.Contains(hint(err), "rotate it manually") {
		t.Errorf("an intermediate: %v", err)
	}
	if err := s.Advance(all[0]); err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Errorf("none: %v", err)
	}
	s = open(t, filled(t))
	if err := s.Advance(all[0]); err != nil {
		t.Fatal(err)
	}
	public := filepath.Join(s.dir, "kubernetes-ca.crt")
	text, err := os.ReadFile(public)
	if err != nil {
		t.Fatal(err)
	}
	write(t, public, string(slices.Concat(text, text)), 0o644)
	if err := s.Save("kubernetes"); err == nil || !strings.Contains(err.Error(), "changed by somebody else") {
		t.Errorf("a file that somebody else has changed: %v", err)
	}
}
