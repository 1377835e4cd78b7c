package resource_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// The function thousands returns the expected result of Misfits for a CSR with 2,000 wrong names.
// Only the first ten names are listed, and each is truncated.
func thousands() []string {
	var all []string
	for i := range 10 {
		all = append(all, fmt.Sprintf("the name \"%04d%s\" does not belong to the node", i, strings.Repeat("x", 96)))
	}
	return append(all, "1990 more like these")
}

// A CSR is accepted only if the kubelet itself requests a serving certificate for its own names and
// addresses.
func TestServingCSRValidation(t *testing.T) {
	wanted := resource.Certificate{
		CommonName: "system:node:emei", Organization: []string{"system:nodes"}, DNSNames: []string{"emei"}, Addresses: []string{"10.27.52.72", "fd00::1"}, Server: true,
	}
	for _, test := range []struct {
		name    string
		request func(*x509.CertificateRequest)
		edit    func(*resource.CertificateRequest)
		want    []string
	}{
		{name: "its own"},
		{name: "with an RSA key", edit: func(r *resource.CertificateRequest) { r.Usages = append(r.Usages, "key encipherment") }},
		{name: "in more groups", edit: func(r *resource.CertificateRequest) { r.Groups = append(r.Groups, "others") }},
		{name: "made by another node", edit: func(r *resource.CertificateRequest) { r.Username = "system:node:huashan" },
			want: []string{`it was requested by "system:node:huashan"`}},
		{name: "made by somebody who calls himself a node", edit: func(r *resource.CertificateRequest) { r.Groups = []string{"system:authenticated"} },
			want: []string{"the requester is not in the group system:nodes"}},
		{name: "another node's name", request: func(r *x509.CertificateRequest) {
			r.Subject.CommonName, r.DNSNames = "system:node:huashan", []string{"huashan"}
		}, want: []string{`it is for the name "system:node:huashan"`, `the name "huashan" does not belong to the node`, "the name emei is missing"}},
		{name: "one name more", request: func(r *x509.CertificateRequest) { r.DNSNames = append(r.DNSNames, "kubernetes.default.svc") },
			want: []string{`the name "kubernetes.default.svc" does not belong to the node`}},
		{name: "what steers a terminal", request: func(r *x509.CertificateRequest) { r.DNSNames = append(r.DNSNames, "\x1b[2J") },
			want: []string{`the name "\x1b[2J" does not belong to the node`}},
		{name: "another node's address", request: func(r *x509.CertificateRequest) { r.IPAddresses[0] = net.ParseIP("10.27.52.71") },
			want: []string{`the address "10.27.52.71" does not belong to the node`, "the address 10.27.52.72 is missing"}},
		{name: "an address less", request: func(r *x509.CertificateRequest) { r.IPAddresses = r.IPAddresses[:1] },
			want: []string{"the address fd00::1 is missing"}},
		{name: "administrators", request: func(r *x509.CertificateRequest) { r.Subject.Organization = []string{"system:masters"} },
			want: []string{`it is for the organizations "system:masters"`}},
		{name: "administrators, too", request: func(r *x509.CertificateRequest) {
			r.Subject.Organization = []string{"system:nodes", "system:masters"}
		}, want: []string{`it is for the organizations "system:masters, system:nodes"`}},
		{name: "a unit", request: func(r *x509.CertificateRequest) { r.Subject.OrganizationalUnit = []string{"x"} },
			want: []string{`its subject contains more than a name and organizations: "CN=system:node:emei,OU=x,O=system:nodes"`}},
		{name: "a URI", request: func(r *x509.CertificateRequest) { r.URIs = []*url.URL{{Scheme: "spiffe", Host: "x"}} },
			want: []string{"it is for e-mail addresses or URIs"}},
		{name: "two names for itself", request: func(r *x509.CertificateRequest) {
			cn := asn1.ObjectIdentifier{2, 5, 4, 3}
			r.Subject.ExtraNames = []pkix.AttributeTypeAndValue{{Type: cn, Value: "system:node:huashan"}, {Type: cn, Value: "system:node:emei"}}
		}, want: []string{`its subject contains more than a name and organizations: "CN=system:node:emei,O=system:nodes"`}},
		{name: "thousands of names", request: func(r *x509.CertificateRequest) {
			for i := range 2000 {
				r.DNSNames = append(r.DNSNames, fmt.Sprintf("%04d%s", i, strings.Repeat("x", 300)))
			}
		}, want: thousands()},
		{name: "to be a client", edit: func(r *resource.CertificateRequest) { r.Usages = append(r.Usages, "client auth") },
			want: []string{"it requests the usages client auth, digital signature, server auth"}},
		{name: "of another signer", edit: func(r *resource.CertificateRequest) { r.Signer = "kubernetes.io/kube-apiserver-client" },
			want: []string{`it is for the signer "kubernetes.io/kube-apiserver-client"`}},
		{name: "garbage", edit: func(r *resource.CertificateRequest) { r.PEM = []byte("x") }, want: []string{"it holds no PEM request, or more than one"}},
		{name: "two", edit: func(r *resource.CertificateRequest) { r.PEM = append(r.PEM, r.PEM...) }, want: []string{"it holds no PEM request, or more than one"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			template := &x509.CertificateRequest{
				Subject: pkix.Name{CommonName: "system:node:emei", Organization: []string{"system:nodes"}}, DNSNames: []string{"emei"},
				IPAddresses: []net.IP{net.ParseIP("10.27.52.72"), net.ParseIP("fd00::1")},
			}
			if test.request != nil {
				test.request(template)
			}
			key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
			if err != nil {
				t.Fatal(err)
			}
			der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
			if err != nil {
				t.Fatal(err)
			}
			r := resource.CertificateRequest{
				Name: "csr-1", Username: "system:node:emei", Groups: []string{"system:nodes", "system:authenticated"}, Signer: "kubernetes.io/kubelet-serving",
				Usages: []string{"digital signature", "server auth"}, PEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}),
			}
			if test.edit != nil {
				test.edit(&r)
			}
			if diff := cmp.Diff(test.want, wanted.Misfits(r)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
	t.Run("signed by another key", func(t *testing.T) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "system:node:emei"}}, key)
		if err != nil {
			t.Fatal(err)
		}
		der[len(der)-1] ^= 1
		misfits := wanted.Misfits(resource.CertificateRequest{PEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})})
		if len(misfits) == 0 || misfits[len(misfits)-1][:len("it can't be read")] != "it can't be read" {
			t.Errorf("%q", misfits)
		}
	})
}

// The step is deferred until the kubelet has a valid serving certificate.
func TestServingCertificateDiff(t *testing.T) {
	ca := newTestCA(t)
	wanted := resource.Certificate{Path: "/kubelet-server-current.pem", Authority: "kubernetes", Issuer: ca.pem,
		CommonName: "kube-apiserver", Organization: []string{"a", "b"}, DNSNames: []string{"kubernetes", "emei"}, Addresses: []string{"fd00::1", "10.0.0.1"}, Server: true, Validity: 365 * day}
	requested := resource.RotatedCertificate{Wanted: wanted, Takes: resource.Pair{Path: "/kubelet.crt", KeyPath: "/kubelet.key"}, Unit: "kubelet.service", Requested: true}
	for name, test := range map[string]struct {
		found        fact.Certificates
		rotated, own resource.Action
	}{
		"none":           {fact.Certificates{}, resource.Deferred, resource.Deferred},
		"good":           {fact.Certificates{Exists: true, Link: true, PEM: []byte(ca.issue(t, nil))}, resource.NoOp, resource.NoOp},
		"outdated names": {fact.Certificates{Exists: true, Link: true, PEM: []byte(ca.issue(t, func(c *x509.Certificate) { c.DNSNames = []string{"kubernetes", "old"} }))}, resource.Replace, resource.Deferred},
	} {
		facts := host(nil, map[fact.Key]any{{Kind: fact.KindCertificates, Name: wanted.Path}: test.found, file("/kubelet.crt"): fact.File{}, file("/kubelet.key"): fact.File{}})
		facts.Host.Time = now()
		for _, c := range []struct {
			r    resource.Resource
			want resource.Action
		}{{requested, test.rotated}, {resource.ServingCertificate{Certificate: requested}, test.own}} {
			change, err := c.r.Diff(facts)
			if err != nil || change.Action != c.want {
				t.Errorf("%s: %T: %s (%v), want %s", name, c.r, change.Action, err, c.want)
			}
		}
	}
}
