package pki

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
)

// Issue generates a key and a leaf certificate, both in PEM. The certificate is followed by its
// intermediates. It has exactly the subject, SANs and usages of spec. It is backdated by five
// minutes and does not outlive its CA. The caller must write the key to its host and store it
// nowhere else.
//
// If the CA has an external Signer, its response must match the request; see AnswerError. The
// signer may choose any validity that extends beyond the renewal window. It may also grant both
// server and client usage if only one was requested.
//
// Issue rejects a spec that was compiled for a different CA than the one in the store.
func (s *Store) Issue(ctx context.Context, spec resource.Certificate) (certPEM, keyPEM []byte, err error) {
	wrap := func(err error) error {
		return fmt.Errorf("issue certificate %q from CA %q: %w", spec.CommonName, spec.Authority, err)
	}
	p, err := s.pair(spec.Authority)
	if err != nil {
		return nil, nil, wrap(err)
	}
	if len(spec.Issuer) > 0 && !bytes.Equal(spec.Issuer, p.certificates()) || len(spec.Issuer) > 0 && !bytes.Equal(spec.Chain, p.served) {
		return nil, nil, wrap(errors.New("the CA has changed since the plan was made; plan again"))
	}
	cert, key, err := s.sign(ctx, p, spec)
	if err != nil {
		return nil, nil, wrap(err)
	}
	if keyPEM, err = encodeKey(key); err != nil {
		return nil, nil, wrap(err)
	}
	return append(encodeCertificate(cert.Raw), p.served...), keyPEM, nil
}

// sign generates a key and signs a certificate for it, locally or with the CA's external signer.
func (s *Store) sign(ctx context.Context, p *pair, spec resource.Certificate) (*x509.Certificate, crypto.Signer, error) {
	if p.cert == nil {
		return nil, nil, errors.New("it is not a CA")
	}
	now := s.now().UTC()
	switch {
	case spec.CommonName == "":
		return nil, nil, errors.New("no common name")
	case spec.Validity <= 0:
		return nil, nil, fmt.Errorf("validity is %s", spec.Validity)
	case !spec.Server && !spec.Client:
		return nil, nil, errors.New("no usage: neither server nor client")
	case !now.Before(p.cert.NotAfter):
		return nil, nil, fmt.Errorf("the CA expired on %s", p.cert.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(p.cert.NotBefore):
		return nil, nil, fmt.Errorf("the CA is not valid until %s, which is in the future by your workstation's clock", p.cert.NotBefore.UTC().Format(time.RFC3339))
	}
	template, err := templateOf(spec)
	if err != nil {
		return nil, nil, err
	}
	template.NotBefore = later(now.Add(-clockSkew), p.cert.NotBefore)
	template.NotAfter = earlier(now.Add(spec.Validity), p.cert.NotAfter)
	key, err := newKey(spec.Key)
	if err != nil {
		return nil, nil, err
	}
	if p.remote != nil {
		cert, err := s.requestCertificate(ctx, p, spec, template, key)
		return cert, key, err
	}
	der, err := x509.CreateCertificate(rand.Reader, template, p.cert, key.Public(), p.signer)
	if err != nil {
		return nil, nil, fmt.Errorf("sign certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, fmt.Errorf("read back certificate: %w", err)
	}
	if err := p.verify(cert, spec.Usages()); err != nil {
		return nil, nil, err
	}
	return cert, key, nil
}

// templateOf converts spec to a certificate template without a validity period.
func templateOf(spec resource.Certificate) (*x509.Certificate, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: spec.CommonName, Organization: spec.Organization},
		KeyUsage:              x509.KeyUsageDigitalSignature,
		BasicConstraintsValid: true,
		DNSNames:              spec.DNSNames,
		// CreateCertificate takes AuthorityKeyId from the CA.
	}
	if spec.Key.IsRSA() {
		template.KeyUsage |= x509.KeyUsageKeyEncipherment // valid only for RSA keys
	}
	if spec.Server {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if spec.Client {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	for _, a := range spec.Addresses {
		address, err := netip.ParseAddr(a)
		if err != nil || address.Zone() != "" {
			return nil, fmt.Errorf("SAN %q is not an IP address", a)
		}
		template.IPAddresses = append(template.IPAddresses, net.IP(address.Unmap().AsSlice()))
	}
	return template, nil
}

// ClientTLS returns a TLS configuration that trusts the named CA and presents a client certificate
// from that CA. The certificate exists only in memory and is valid for lifetime. After half of that
// time, the next handshake issues a new certificate, so the configuration stays usable. If the CA
// has an external Signer, all configurations with the same subject share one certificate.
func (s *Store) ClientTLS(ca, commonName string, organization []string, lifetime time.Duration) (*tls.Config, error) {
	p, err := s.pair(ca)
	if err != nil {
		return nil, fmt.Errorf("client certificate %q: %w", commonName, err)
	}
	client := s.client(p, resource.Certificate{
		Authority: ca, CommonName: commonName, Organization: organization, Client: true, Validity: lifetime,
	})
	first, err := client.get()
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(p.publicPEM) // includes the other CA during a rotation
	return &tls.Config{
		MinVersion:           tls.VersionTLS12,
		RootCAs:              roots,
		Certificates:         []tls.Certificate{*first},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return client.get() },
	}, nil
}

func (s *Store) client(p *pair, spec resource.Certificate) *clientCertificate {
	if p.remote == nil {
		return &clientCertificate{store: s, ca: p, spec: spec}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	id := strings.Join(append([]string{spec.Authority, spec.CommonName}, spec.Organization...), "\x00")
	if s.clients[id] == nil {
		s.clients[id] = &clientCertificate{store: s, ca: p, spec: spec}
	}
	return s.clients[id]
}

// clientCertificate is an in-memory certificate that is renewed before it expires.
type clientCertificate struct {
	store *Store
	ca    *pair
	spec  resource.Certificate

	mu      sync.Mutex
	current *tls.Certificate
	renewAt time.Time
}

func (c *clientCertificate) get() (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.store.now()
	if c.current != nil && now.Before(c.renewAt) {
		return c.current, nil
	}
	// The TLS handshake passes no context to this method. The call still can't hang, because an
	// external signer has its own timeout.
	cert, key, err := c.store.sign(context.Background(), c.ca, c.spec)
	if err != nil {
		return nil, fmt.Errorf("client certificate %q from CA %q: %w", c.spec.CommonName, c.spec.Authority, err)
	}
	c.renewAt = earlier(now.Add(c.spec.Validity/2), now.Add(cert.NotAfter.Sub(now)/2))
	c.current = &tls.Certificate{Certificate: append([][]byte{cert.Raw}, c.ca.servedDER()...), PrivateKey: key}
	return c.current, nil
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }
func later(a, b time.Time) time.Time   { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
