package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/kinstall/kinstall/internal/english"
)

// read parses the text of a CA's certificate file into p. The file holds the CA's own certificate
// and, for an intermediate CA, the chain up to the root. It may also hold other trusted CAs, such
// as the new CA during a rotation. If the CA's key is local, the certificates may be in any order.
func (p *pair) read(path string, text []byte) error {
	fail := func(err error, hint string) error { return &FileError{Path: path, Err: err, hint: hint} }
	certs, err := parseCertificates(text)
	if err != nil {
		return fail(err, recoverHint)
	}
	if p.signer != nil {
		// Move the certificate that matches the private key to the front. If the key is not local,
		// the file must already list the CA's own certificate first.
		i := max(0, slices.IndexFunc(certs, func(c *x509.Certificate) bool { return sameKey(c.PublicKey, p.signer.Public()) }))
		certs = slices.Concat(certs[i:i+1], certs[:i], certs[i+1:])
	}
	if err := checkIsCA(certs[0]); err != nil {
		return fail(err, "put the CA's own certificate first in the file")
	}
	chain, top := chainToRoot(certs)
	if !selfSigned(top) {
		return fail(fmt.Errorf("the CA is an intermediate, and the certificate of %q, which signed %q, is not in the file", top.Issuer, top.Subject),
			"append the certificates of its parent CAs, up to and including the root")
	}
	for i, above := range chain {
		// A CA's path length constraint limits the number of intermediate CAs below it (RFC 5280,
		// 4.2.1.9).
		if (above.MaxPathLen > 0 || above.MaxPathLenZero) && above.MaxPathLen < i+1 {
			return fail(fmt.Errorf("%q allows %s below itself, but the chain has %d", above.Subject, english.Count(above.MaxPathLen, "CA"), i+1),
				"no client would accept the certificates; use a CA that is allowed to sign host certificates")
		}
	}
	p.cert, p.chain, p.bundlePEM, p.publicPEM = certs[0], chain, text, text
	if len(chain) > 0 {
		p.publicPEM = encodeCertificate(p.cert.Raw)
		for _, c := range certs[1:] {
			if !isParentCA(c, certs) {
				p.publicPEM = append(p.publicPEM, encodeCertificate(c.Raw)...)
			}
		}
		for _, der := range p.servedDER() {
			p.served = append(p.served, encodeCertificate(der)...)
		}
	}
	return nil
}

// chainToRoot returns the parent CAs of certs[0], up to and including a self-signed root. It
// chooses the shortest chain. Among chains of equal length, it prefers certificates that come
// earlier in certs.
//
// The second result is the root. If no chain reaches a root, the second result is the last
// certificate of an incomplete chain.
func chainToRoot(certs []*x509.Certificate) (chain []*x509.Certificate, top *x509.Certificate) {
	ways := [][]*x509.Certificate{{certs[0]}}
	seen := map[*x509.Certificate]bool{certs[0]: true}
	var broken *x509.Certificate
	for ; len(ways) > 0; ways = ways[1:] {
		way := ways[0]
		end := way[len(way)-1]
		if selfSigned(end) {
			return way[1:], end
		}
		goesOn := false
		for _, c := range certs {
			if !signed(c, end, false) {
				continue
			}
			goesOn = true
			if !seen[c] {
				seen[c] = true
				ways = append(ways, append(slices.Clone(way), c))
			}
		}
		if !goesOn && broken == nil {
			broken = end
		}
	}
	if broken == nil { // the signatures form a cycle
		broken = certs[0]
	}
	return nil, broken
}

// isParentCA reports whether c signed another certificate in certs. Such a parent CA, including a
// reissued certificate of it, must not be trusted for client authentication. Otherwise its other
// intermediate CAs could issue valid client certificates.
func isParentCA(c *x509.Certificate, certs []*x509.Certificate) bool {
	return slices.ContainsFunc(certs, func(other *x509.Certificate) bool { return !selfSigned(other) && signed(c, other, true) })
}

// The function signed reports whether the certificate c was signed by the CA in the first argument.
// If the parameter "weakly" is true, it also accepts insecure signature algorithms such as SHA-1.
func signed(by, c *x509.Certificate, weakly bool) bool {
	if !bytes.Equal(by.RawSubject, c.RawIssuer) || checkIsCA(by) != nil {
		return false
	}
	err := c.CheckSignatureFrom(by)
	var insecure x509.InsecureAlgorithmError
	sameKey := len(c.AuthorityKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, by.SubjectKeyId)
	return err == nil || weakly && sameKey && errors.As(err, &insecure)
}

func (p *pair) servedDER() [][]byte {
	if p.cert == nil || len(p.chain) == 0 {
		return nil
	}
	all := [][]byte{p.cert.Raw}
	for _, c := range p.chain[:len(p.chain)-1] { // omit the root, which is last
		all = append(all, c.Raw)
	}
	return all
}

// verify returns an error if cluster components would reject cert for one of the usages, for
// example because of a parent CA's name or usage constraints.
func (p *pair) verify(cert *x509.Certificate, usages []string) error {
	root, begin := p.cert, later(cert.NotBefore, p.cert.NotBefore)
	between := x509.NewCertPool()
	if n := len(p.chain); n > 0 {
		root = p.chain[n-1]
		between.AddCert(p.cert)
		for _, c := range p.chain[:n-1] {
			between.AddCert(c)
		}
	}
	for _, c := range p.chain {
		begin = later(begin, c.NotBefore)
	}
	roots := x509.NewCertPool()
	roots.AddCert(root)
	for _, usage := range usages {
		extended := x509.ExtKeyUsageClientAuth
		if usage == "server" {
			extended = x509.ExtKeyUsageServerAuth
		}
		// Expiry is checked elsewhere, so verify at a time when every certificate in the chain has
		// become valid.
		_, err := cert.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{extended}, CurrentTime: begin})
		if err != nil {
			return fmt.Errorf("would not be accepted as a %s certificate: %w", usage, err)
		}
	}
	return nil
}

// selfSigned reports whether c is a root CA. It accepts insecure signatures, such as SHA-1 on many
// old roots, because clients trust a root without checking its signature.
func selfSigned(c *x509.Certificate) bool { return signed(c, c, true) }

// maxCertificates limits the number of certificates in one file or response.
const maxCertificates = 32

// parseCertificates parses all certificates in a PEM text. There must be at least one.
func parseCertificates(text []byte) ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for rest := text; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("contains a PEM block %q, but only certificates are allowed", printable(block.Type))
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("contains a certificate that can't be parsed: %w", err)
		}
		if certs = append(certs, cert); len(certs) > maxCertificates {
			return nil, fmt.Errorf("contains more than %d certificates", maxCertificates)
		}
	}
	if len(certs) == 0 {
		return nil, errors.New("contains no PEM certificate")
	}
	return certs, nil
}

func checkIsCA(cert *x509.Certificate) error {
	if !cert.BasicConstraintsValid || !cert.IsCA || (cert.KeyUsage != 0 && cert.KeyUsage&x509.KeyUsageCertSign == 0) {
		return errors.New("contains a certificate that is not a CA certificate")
	}
	return nil
}

// noCertificate returns the error for a CA that has an external signer but no certificate file.
func noCertificate(path string, remote Signer) error {
	return &FileError{Path: path, Err: fmt.Errorf("is missing: %s signs for this CA, so the CA's certificate must be here", remote),
		hint: fmt.Sprintf("put the CA's certificate there, followed by its chain up to the root if it is an intermediate; do not add %s. For an installed cluster, `kinstall recover INVENTORY` restores it", filepath.Base(path[:len(path)-len(".crt")]+".key"))}
}
