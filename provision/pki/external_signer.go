package pki

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/signer"
)

// Signer signs certificates for a CA whose private key is not in the pki directory. The Store
// checks each response against its request.
type Signer interface {
	Sign(context.Context, signer.Request) ([]byte, error)
	// String names the signer in messages.
	String() string
}

// AnswerError reports that a signer returned no certificate, or one that does not match the
// request.
type AnswerError struct {
	error
	hint string
}

func (e *AnswerError) Unwrap() error { return e.error }

// Hint tells the user what to do. It may be empty.
func (e *AnswerError) Hint() string { return e.hint }

// requestCertificate requests a certificate for key from the CA's external signer.
func (s *Store) requestCertificate(ctx context.Context, p *pair, spec resource.Certificate, template *x509.Certificate, key crypto.Signer) (*x509.Certificate, error) {
	request, err := requestFor(template, key)
	if err != nil {
		return nil, err
	}
	refused := func(err error, came, hint string) error {
		asked := describe(template, key.Public())
		if spec.Path != "" {
			asked = spec.Path + ": " + asked
		}
		return &AnswerError{fmt.Errorf("%s: %w; requested %s%s; the response was not used", p.remote, err, asked, came), hint}
	}
	answer, err := p.remote.Sign(ctx, signer.Request{Authority: spec.Authority, CSR: request, NotAfter: template.NotAfter})
	if err != nil {
		return nil, refused(err, "", "")
	}
	certs, err := parseCertificates(answer)
	if err != nil {
		shown := string(answer)
		if strings.Contains(shown, "PRIVATE KEY") {
			shown = "not shown"
		}
		return nil, refused(fmt.Errorf("its response %w (%d bytes: %.120q)", err, len(answer), shown), "", "")
	}
	if hint, err := s.checkIssued(p, spec, template, key, certs[0]); err != nil {
		return nil, refused(err, "; received "+describe(certs[0], certs[0].PublicKey), hint)
	}
	return certs[0], nil
}

// checkIssued returns an error and a hint if a certificate does not match the request.
func (s *Store) checkIssued(p *pair, spec resource.Certificate, asked *x509.Certificate, key crypto.Signer, cert *x509.Certificate) (hint string, fault error) {
	own, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	now := s.now()
	usages := resource.UsagesOf(cert)
	switch {
	case !ok || !own.Equal(cert.PublicKey):
		return "", errors.New("the certificate is for another key")
	case cert.Subject.CommonName != spec.CommonName:
		return "", fmt.Errorf("the certificate is for CN=%.80q", cert.Subject.CommonName)
	case !sameSet(cert.Subject.Organization, spec.Organization):
		return "the signer must take the subject from the request", fmt.Errorf("the certificate's organizations are %.200q, which are groups in Kubernetes", cert.Subject.Organization)
	case !sameSet(cert.DNSNames, spec.DNSNames) || !sameSet(addresses(cert), addresses(asked)) || len(cert.EmailAddresses)+len(cert.URIs) > 0:
		return "the signer must take the names and addresses from the request", errors.New("the certificate has different SANs")
	case cert.IsCA || cert.KeyUsage&(x509.KeyUsageCertSign|x509.KeyUsageCRLSign) != 0:
		return "", errors.New("the certificate is a CA certificate")
	case cert.KeyUsage != 0 && cert.KeyUsage&x509.KeyUsageDigitalSignature == 0:
		return "the signer's profile needs \"digital signature\" (\"signing\")", errors.New("the certificate is not for digital signatures, which TLS needs")
	case slices.ContainsFunc(spec.Usages(), func(u string) bool { return !slices.Contains(usages, u) }):
		return "the signer's profile needs \"server auth\" and \"client auth\"", fmt.Errorf("the certificate is not for %s", strings.Join(spec.Usages(), " and "))
	case len(cert.UnknownExtKeyUsage) > 0 || len(usages) != len(cert.ExtKeyUsage):
		return "the signer's profile must have no extended key usages other than \"server auth\" and \"client auth\"", errors.New("the certificate has usages other than server and client")
	case cert.NotBefore.After(now):
		return "compare the clocks of your workstation and the signer", fmt.Errorf("the certificate is not valid until %s, which is in %s by your workstation's clock", formatTime(cert.NotBefore), cert.NotBefore.Sub(now).Round(time.Second))
	case !cert.NotAfter.After(now):
		return "", fmt.Errorf("the certificate expired on %s", formatTime(cert.NotAfter))
	case cert.NotAfter.Sub(now) <= spec.RenewBefore && cert.NotAfter.Before(p.cert.NotAfter):
		return "configure a longer validity in the signer, or lower cert_renew_before", fmt.Errorf("the certificate expires on %s, within cert_renew_before (%s): every apply would renew it", formatTime(cert.NotAfter), spec.RenewBefore)
	}
	if err := cert.CheckSignatureFrom(p.cert); err != nil {
		return fmt.Sprintf("if that CA is yours, put its certificate first in %s, followed by its chain up to the root", p.public), fmt.Errorf("the certificate was signed by %q, not by the CA in %s", cert.Issuer, p.public)
	}
	if err := p.verify(cert, spec.Usages()); err != nil {
		return "", fmt.Errorf("the certificate %w", err)
	}
	return "", nil
}

// requestFor returns a CSR (PKCS #10) in PEM. Usages are requested as extensions.
func requestFor(template *x509.Certificate, key crypto.Signer) ([]byte, error) {
	request := &x509.CertificateRequest{Subject: template.Subject, DNSNames: template.DNSNames, IPAddresses: template.IPAddresses}
	// The first bit is digitalSignature and the third is keyEncipherment, counted from the most
	// significant bit (RFC 5280, 4.2.1.3).
	usage := asn1.BitString{Bytes: []byte{0x80}, BitLength: 1}
	if template.KeyUsage&x509.KeyUsageKeyEncipherment != 0 {
		usage = asn1.BitString{Bytes: []byte{0xa0}, BitLength: 3}
	}
	var extended []asn1.ObjectIdentifier
	for _, u := range template.ExtKeyUsage {
		last := 1 // id-kp-serverAuth
		if u == x509.ExtKeyUsageClientAuth {
			last = 2
		}
		extended = append(extended, asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 3, last})
	}
	for _, e := range []struct {
		id    asn1.ObjectIdentifier
		value any
	}{{asn1.ObjectIdentifier{2, 5, 29, 15}, usage}, {asn1.ObjectIdentifier{2, 5, 29, 37}, extended}} {
		der, err := asn1.Marshal(e.value)
		if err != nil {
			return nil, fmt.Errorf("encode request: %w", err)
		}
		request.ExtraExtensions = append(request.ExtraExtensions, pkix.Extension{Id: e.id, Critical: e.id[3] == 15, Value: der})
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, request, key)
	if err != nil {
		return nil, fmt.Errorf("make request: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), nil
}

// describe summarizes a certificate in one line.
func describe(cert *x509.Certificate, public crypto.PublicKey) string {
	sans := append(slices.Clone(cert.DNSNames), addresses(cert)...)
	const limit = 40
	if len(sans) > limit {
		sans = append(sans[:limit], fmt.Sprintf("and %d more", len(sans)-limit))
	}
	text := fmt.Sprintf("%.200q for %s, key %s", cert.Subject.String(), strings.Join(resource.UsagesOf(cert), " and "), resource.AlgorithmOf(public))
	if len(sans) > 0 {
		text += fmt.Sprintf(", SANs %.1000q", strings.Join(sans, " "))
	}
	return text + ", until " + formatTime(cert.NotAfter)
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func addresses(cert *x509.Certificate) []string {
	var all []string
	for _, a := range cert.IPAddresses {
		all = append(all, a.String())
	}
	return all
}

// sameSet reports whether two lists are equal as sets.
func sameSet(a, b []string) bool {
	a, b = slices.Clone(a), slices.Clone(b)
	slices.Sort(a)
	slices.Sort(b)
	return slices.Equal(slices.Compact(a), slices.Compact(b))
}
