package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
)

// read takes a certificate authority's file: its own certificate, of an
// intermediate those above it up to the root, in any order, and what else is
// trusted beside it (the authority that it is about to follow, perhaps).
func (p *pair) read(path string, text []byte) error {
	fail := func(err error, hint string) error { return &FileError{Path: path, Err: err, hint: hint} }
	certs, err := parseCertificates(text)
	if err != nil {
		return fail(err, recoverHint)
	}
	if p.signer != nil { // else somebody else has the key, and says by the order which is its own
		i := max(0, slices.IndexFunc(certs, func(c *x509.Certificate) bool { return sameKey(c.PublicKey, p.signer.Public()) }))
		certs = slices.Concat(certs[i:i+1], certs[:i], certs[i+1:])
	}
	if err := isAuthority(certs[0]); err != nil {
		return fail(err, "the authority's own certificate stands first in the file")
	}
	chain, top := wayToRoot(certs)
	if !selfSigned(top) {
		return fail(fmt.Errorf("the authority is an intermediate, and the certificate of %q, which signed %q, is not in the file", top.Issuer, top.Subject),
			"append the certificates above the authority's own, up to and with the root")
	}
	for i, above := range chain {
		// Authorities between this one and the certificates that ours will sign
		// (RFC 5280, 4.2.1.9).
		if (above.MaxPathLen > 0 || above.MaxPathLenZero) && above.MaxPathLen < i+1 {
			return fail(fmt.Errorf("%q allows for %d authorities below itself, and here are %d", above.Subject, above.MaxPathLen, i+1),
				"nobody would accept a certificate; the authority must be one that signs certificates of hosts")
		}
	}
	p.cert, p.chain, p.bundlePEM, p.publicPEM = certs[0], chain, text, text
	if len(chain) > 0 {
		p.publicPEM = encodeCertificate(p.cert.Raw)
		for _, c := range certs[1:] {
			if !standsAbove(c, certs) {
				p.publicPEM = append(p.publicPEM, encodeCertificate(c.Raw)...)
			}
		}
		for _, der := range p.servedDER() {
			p.served = append(p.served, encodeCertificate(der)...)
		}
	}
	return nil
}

// wayToRoot is the shortest way from the first certificate to one that signed
// itself; of several, that whose certificates come first. top is its end, or, where
// no way leads to a root, that of one that is broken off.
func wayToRoot(certs []*x509.Certificate) (chain []*x509.Certificate, top *x509.Certificate) {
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
	if broken == nil { // they signed each other
		broken = certs[0]
	}
	return nil, broken
}

// standsAbove reports whether a certificate is that of who signed another one in
// the file. It verifies no clients, however often and in whichever version it is
// there: others below it could sign some.
func standsAbove(c *x509.Certificate, certs []*x509.Certificate) bool {
	return slices.ContainsFunc(certs, func(other *x509.Certificate) bool { return !selfSigned(other) && signed(c, other, true) })
}

// signed reports whether an authority signed a certificate; weakly: by an algorithm
// that counts for nothing any more, too.
func signed(by, c *x509.Certificate, weakly bool) bool {
	if !bytes.Equal(by.RawSubject, c.RawIssuer) || isAuthority(by) != nil {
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
	for _, c := range p.chain[:len(p.chain)-1] { // the last one is the root
		all = append(all, c.Raw)
	}
	return all
}

// verify reports why the programs of a cluster would not accept a certificate of
// the authority for a usage: constraints of those above it on names and usages.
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
		// Whether all of them are valid now is judged apart: here, at any time.
		_, err := cert.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{extended}, CurrentTime: begin})
		if err != nil {
			return fmt.Errorf("would not be accepted as a %s's: %w", usage, err)
		}
	}
	return nil
}

// selfSigned reports whether an authority is a root. A root is believed because it
// is there; that it was signed by an algorithm which counts for nothing any more
// (SHA-1, in many of some age) is no fault of it.
func selfSigned(c *x509.Certificate) bool { return signed(c, c, true) }

// maxCertificates bounds how many certificates stand in one file or answer.
const maxCertificates = 32

// parseCertificates reads all certificates of a text in PEM; there is one at least.
func parseCertificates(text []byte) ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for rest := text; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("holds a PEM %q beside certificates", printable(block.Type))
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("holds a certificate that can't be parsed: %w", err)
		}
		if certs = append(certs, cert); len(certs) > maxCertificates {
			return nil, fmt.Errorf("holds more than %d certificates", maxCertificates)
		}
	}
	if len(certs) == 0 {
		return nil, errors.New("holds no PEM certificate")
	}
	return certs, nil
}

func isAuthority(cert *x509.Certificate) error {
	if !cert.BasicConstraintsValid || !cert.IsCA || (cert.KeyUsage != 0 && cert.KeyUsage&x509.KeyUsageCertSign == 0) {
		return errors.New("holds a certificate that is not a certificate authority's")
	}
	return nil
}

// noCertificate says that the certificate of an authority is missing, for which
// somebody else signs.
func noCertificate(path string, remote Signer) error {
	return &FileError{Path: path, Err: fmt.Errorf("is missing: %s signs for this authority, whose certificate must be here", remote),
		hint: fmt.Sprintf("put the authority's certificate there, of an intermediate with those above it up to the root; no %s. For an installed cluster, `kinstall recover INVENTORY` restores it", filepath.Base(path[:len(path)-len(".crt")]+".key"))}
}
