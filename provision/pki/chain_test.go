package pki

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"log"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// node is a CA in a test hierarchy.
type node struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func (n node) pem() []byte { return encodeCertificate(n.cert.Raw) }

// The method below creates a CA signed by n, or a root CA if n is nil.
func (n *node) below(t *testing.T, name string, edit func(*x509.Certificate)) *node {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(3 * year)}
	if edit != nil {
		edit(template)
	}
	parent, signer := template, key
	if n != nil {
		parent, signer = n.cert, n.key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &node{cert, key}
}

// The function placed writes a CA's files to a new directory. It writes no key if key is nil.
func placed(t *testing.T, name string, key *ecdsa.PrivateKey, certs ...[]byte) string {
	t.Helper()
	dir := private(t, t.TempDir())
	var text []byte
	for _, c := range certs {
		text = append(text, c...)
	}
	if err := os.WriteFile(filepath.Join(dir, name+"-ca.crt"), text, 0o644); err != nil {
		t.Fatal(err)
	}
	if key != nil {
		keyPEM, err := encodeKey(key)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name+"-ca.key"), keyPEM, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// A certificate from an intermediate CA is served with its chain. Hosts verify client certificates
// against only the intermediate CA, not its parents.
func TestIntermediate(t *testing.T) {
	var none *node
	root := none.below(t, "Root", nil)
	policy := root.below(t, "Policy", nil)
	own := policy.below(t, "Kubernetes", func(c *x509.Certificate) { c.MaxPathLenZero = true })
	s := open(t, placed(t, "kubernetes", own.key, own.pem(), root.pem(), policy.pem())) // the order in the file does not matter
	if got, want := string(s.Certificate("kubernetes")), string(own.pem()); got != want {
		t.Errorf("clients are verified by\n%s, want the intermediate alone", got)
	}
	if got, want := string(s.Chain("kubernetes")), string(own.pem())+string(policy.pem()); got != want {
		t.Errorf("served with\n%s, want the intermediate and what is between it and the root", got)
	}
	bundle, err := s.Bytes("kubernetes", resource.PartBundle)
	if err != nil || string(bundle) != string(own.pem())+string(root.pem())+string(policy.pem()) {
		t.Errorf("bundle is\n%s (%v), want the file", bundle, err)
	}
	spec := apiserver
	spec.Issuer, spec.Chain = s.Certificate("kubernetes"), s.Chain("kubernetes")
	certPEM, keyPEM, err := s.Issue(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}

	// A client that trusts only the root can verify the served chain.
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		t.Fatal(err)
	}
	if len(pair.Certificate) != 3 {
		t.Errorf("%d certificates are served, want 3", len(pair.Certificate))
	}
	clients := x509.NewCertPool()
	clients.AppendCertsFromPEM(s.Certificate("kubernetes"))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: clients, ClientAuth: tls.RequireAndVerifyClientCert}
	server.StartTLS()
	defer server.Close()
	get := func(config *tls.Config) error {
		config = config.Clone()
		config.ServerName = "kubernetes"
		response, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}).Get(server.URL)
		if err == nil {
			response.Body.Close()
		}
		return err
	}
	config, err := s.ClientTLS("kubernetes", "kinstall", []string{"system:masters"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := get(config); err != nil {
		t.Errorf("with the intermediate as anchor: %v", err)
	}
	config.RootCAs = x509.NewCertPool()
	config.RootCAs.AddCert(root.cert)
	if err := get(config); err != nil {
		t.Errorf("with the root as anchor: %v", err)
	}

	// Certificates of another CA under the same root are rejected.
	sibling := policy.below(t, "Kubernetes of others", nil)
	others, err := open(t, placed(t, "kubernetes", sibling.key, sibling.pem(), policy.pem(), root.pem())).ClientTLS("kubernetes", "evil", []string{"system:masters"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	others.RootCAs = config.RootCAs
	if err := get(others); err == nil {
		t.Error("a client of another CA below the root was accepted")
	}

	// Check the certificate with resource.Certificate.Diff, as a plan would.
	judge := func(content []byte) resource.Change {
		facts := fact.NewSet(fact.Host{Time: time.Now(), State: fact.State{Resources: map[string]*fact.Record{
			string(spec.ID()): {Files: map[string]string{spec.Path: resource.SHA256(content), spec.KeyPath: resource.SHA256(keyPEM)}}}}})
		facts.Put(fact.Key{Kind: fact.KindFile, Name: spec.Path}, fact.File{Exists: true, Type: "file", Mode: 0o644, Owner: "root", Group: "root", SHA256: resource.SHA256(content), Content: content, HasContent: true})
		facts.Put(fact.Key{Kind: fact.KindFile, Name: spec.KeyPath}, fact.File{Exists: true, Type: "file", Mode: 0o600, Owner: "root", Group: "root", SHA256: resource.SHA256(keyPEM)})
		change, err := spec.Diff(facts)
		if err != nil {
			t.Fatal(err)
		}
		return change
	}
	if change := judge(certPEM); change.Action != resource.NoOp {
		t.Errorf("%s: %v", change.Action, change.Reasons)
	}
	alone := encodeCertificate(pair.Certificate[0])
	for what, content := range map[string][]byte{"none": alone, "the root's": append(alone, root.pem()...)} {
		if change := judge(content); change.Action != resource.Replace || len(change.Reasons) != 1 || change.Reasons[0].Text != "its chain does not match CA kubernetes" {
			t.Errorf("chain %s: %s because of %v", what, change.Action, change.Reasons)
		}
	}
}

// If a root CA's file contains other root certificates, all of them are trusted.
func TestRootWithItsSuccessor(t *testing.T) {
	var none *node
	own, next := none.below(t, "etcd", nil), none.below(t, "etcd next", nil)
	s := open(t, placed(t, "etcd", own.key, own.pem(), next.pem()))
	if got, want := string(s.Certificate("etcd")), string(own.pem())+string(next.pem()); got != want || s.Chain("etcd") != nil {
		t.Errorf("trusted\n%s, served with\n%s", got, s.Chain("etcd"))
	}
}

// The CA's own certificate is the one that matches its key, at any position in the file.
func TestOwnCertificateLast(t *testing.T) {
	root := (*node)(nil).below(t, "Root", nil)
	own := root.below(t, "Own", nil)
	s := open(t, placed(t, "kubernetes", own.key, root.pem(), own.pem()))
	if got, want := string(s.Certificate("kubernetes")), string(own.pem()); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestBadChains(t *testing.T) {
	var none *node
	root := none.below(t, "Root", nil)
	own := root.below(t, "Own", nil)
	narrow := none.below(t, "Narrow", func(c *x509.Certificate) { c.MaxPathLenZero = true })
	deep := narrow.below(t, "Deep", nil)
	named := root.below(t, "Named", func(c *x509.Certificate) {
		c.PermittedDNSDomains, c.PermittedDNSDomainsCritical = []string{"example.com"}, true
	})
	leaf := root.below(t, "Leaf", func(c *x509.Certificate) { c.IsCA, c.KeyUsage = false, x509.KeyUsageDigitalSignature })
	for _, tt := range []struct {
		name  string
		key   *ecdsa.PrivateKey
		certs [][]byte
		want  string
	}{
		{"no root", own.key, [][]byte{own.pem()}, `which signed "CN=Own", is not in the file`},
		{"another root", own.key, [][]byte{own.pem(), none.below(t, "Root", nil).pem()}, `which signed "CN=Own", is not in the file`},
		{"too deep", deep.key, [][]byte{deep.pem(), narrow.pem()}, `"CN=Narrow" allows 0 CAs below itself`},
		{"not a CA", leaf.key, [][]byte{leaf.pem(), root.pem()}, "not a CA certificate"},
		{"a key in it", own.key, [][]byte{own.pem(), root.pem(), []byte("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n")}, `PEM block "PRIVATE KEY", but only certificates are allowed`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Open(placed(t, "kubernetes", tt.key, tt.certs...), Options{})
			var file *FileError
			if err == nil || !strings.Contains(err.Error(), tt.want) || !errors.As(err, &file) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
	// If a parent CA's name constraints forbid a SAN, Issue fails, so the certificate never reaches
	// a host.
	s := open(t, placed(t, "kubernetes", named.key, named.pem(), root.pem()))
	if _, _, err := s.Issue(context.Background(), apiserver); err == nil || !strings.Contains(err.Error(), "would not be accepted as a server certificate") {
		t.Errorf("got %v", err)
	}
}

// A parent CA is never trusted to verify clients, even if the file has several copies of it or
// several chains to it. Otherwise the parent's other intermediate CAs could issue client
// certificates.
func TestParentCAsAreNotTrustedForClients(t *testing.T) {
	var none *node
	root, other := none.below(t, "Root", nil), none.below(t, "Other Root", nil)
	policy := root.below(t, "Policy", nil)
	own := policy.below(t, "Kubernetes", nil)
	next := policy.below(t, "Kubernetes 2", nil)
	// The function again issues another certificate for the key of CA n, signed by the CA "by".
	again := func(n, by *node, algorithm x509.SignatureAlgorithm) *node {
		template := *n.cert
		template.SerialNumber, template.SignatureAlgorithm = big.NewInt(time.Now().UnixNano()), algorithm
		der, err := x509.CreateCertificate(rand.Reader, &template, by.cert, n.key.Public(), by.key)
		if err != nil {
			t.Fatal(err)
		}
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return &node{cert, n.key}
	}
	crossed, renewed, policyOfOther := again(root, other, 0), again(root, root, 0), again(policy, other, 0)
	weak := again(policy, other, x509.ECDSAWithSHA1)
	for _, tt := range []struct {
		name   string
		file   []*node // the certificates that follow the CA's own in its file
		served []*node // the certificates that follow the CA's own in the served chain
		beside []*node
	}{
		{"once", []*node{policy, root}, []*node{policy}, nil},
		{"twice", []*node{policy, root, policy, root}, []*node{policy}, nil},
		{"the root was renewed", []*node{policy, renewed, root}, []*node{policy}, nil},
		{"another root vouches for the root", []*node{policy, root, crossed, other}, []*node{policy}, nil},
		{"which is not here", []*node{crossed, policy, root}, []*node{policy}, nil},
		{"nor is that of another way", []*node{policyOfOther, policy, root}, []*node{policy}, nil},
		{"and that of a way that leads nowhere by now", []*node{weak, other, policy, root}, []*node{policy}, nil},
		{"with one that is to follow", []*node{policy, next, root}, []*node{policy}, []*node{next}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			text := func(nodes ...*node) (text string) {
				for _, n := range nodes {
					text += string(n.pem())
				}
				return text
			}
			s, err := Open(placed(t, "kubernetes", own.key, own.pem(), []byte(text(tt.file...))), Options{})
			if err != nil {
				t.Fatal(err)
			}
			if got, want := string(s.Certificate("kubernetes")), text(append([]*node{own}, tt.beside...)...); got != want {
				t.Errorf("clients are verified by\n%s, want\n%s", got, want)
			}
			if got, want := string(s.Chain("kubernetes")), text(append([]*node{own}, tt.served...)...); got != want {
				t.Errorf("served with\n%s, want\n%s", got, want)
			}
			if _, _, err := s.Issue(t.Context(), apiserver); err != nil {
				t.Error(err)
			}
		})
	}
}

// A root CA that signed itself with SHA-1 is accepted, because verifiers don't check a root's own
// signature.
func TestOldRoot(t *testing.T) {
	var none *node
	root := none.below(t, "Root", func(c *x509.Certificate) { c.SignatureAlgorithm = x509.ECDSAWithSHA1 })
	own := root.below(t, "Kubernetes", nil)
	for _, dir := range []string{placed(t, "kubernetes", root.key, root.pem()), placed(t, "kubernetes", own.key, own.pem(), root.pem())} {
		s, err := Open(dir, Options{})
		if err != nil {
			t.Error(err)
			continue
		}
		if _, _, err := s.Issue(t.Context(), apiserver); err != nil {
			t.Error(err)
		}
	}
}
