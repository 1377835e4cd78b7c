package resource

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
)

// Certificate is the specification of a leaf certificate. Diff compares the certificate on the host
// with the specification. To issue the certificate, an apply generates a new private key, and
// writes the key before the certificate. The key and the certificate are stored only on the host.
type Certificate struct {
	Path         string // path of the PEM certificate
	KeyPath      string // path of the PEM private key
	KeyOwnership Ownership
	// Authority is the name of the issuing CA. Issuer is the CA's certificate in PEM, or empty if
	// the CA does not exist yet.
	Authority string
	Issuer    []byte
	// Chain is the PEM that follows the certificate in its file: the issuing CA and any
	// intermediate CAs above it. It omits the root, which verifiers already have, and is nil if the
	// issuing CA is a root.
	Chain []byte

	// Key is the algorithm of the certificate's key.
	Key KeyAlgorithm
	// Remote is true if an external signer issues the certificate. Such a signer may grant both
	// server and client usage when only one was requested.
	Remote bool

	CommonName   string
	Organization []string
	DNSNames     []string
	Addresses    []string // IP addresses in canonical form
	Server       bool     // extended key usage: TLS server
	Client       bool     // extended key usage: TLS client
	Validity     time.Duration
	RenewBefore  time.Duration
	RenewNow     bool // renew it even if it is not due
}

// RenewedOnRequest is the reason for a change that Certificate.RenewNow causes.
var RenewedOnRequest = Reason{Expiry, "renewed on request"}

func (c Certificate) ID() ID { return NewID(KindCertificate, c.Path) }

// KeyOwn is the private key's ownership.
func (c Certificate) KeyOwn() Ownership { return c.KeyOwnership.withDefaults(0o600) }

// Own is the certificate's ownership.
func (c Certificate) Own() Ownership { return Ownership{}.withDefaults(0o644) }

// Queries requests the content of the certificate, but only the metadata and digest of the private
// key file.
func (c Certificate) Queries() []fact.Query {
	return []fact.Query{
		{Kind: fact.KindFile, Name: c.Path, Content: true},
		{Kind: fact.KindFile, Name: c.KeyPath},
	}
}

// InputDigest returns the digest of the certificate on the host. It returns false if the
// certificate must be issued or reissued, because the new digest is not known in advance.
func (c Certificate) InputDigest(facts fact.Set) (string, bool) {
	change, err := c.Diff(facts)
	if err != nil || change.Action == Create || change.Action == Replace {
		return "", false
	}
	return change.Record.Files[c.Path], true
}

// Text describes the specification for display in a plan, one property per line.
func (c Certificate) Text() string {
	return describeCertificate(c.CommonName, c.Organization, c.DNSNames, c.Addresses, c.Usages(), c.Key.Or(), c.Authority,
		fmt.Sprintf("validity      %s, renewed %s before it expires", days(c.Validity), days(c.RenewBefore)))
}

// Usages returns the extended key usages: "server", "client" or both.
func (c Certificate) Usages() []string {
	var usages []string
	if c.Server {
		usages = append(usages, "server")
	}
	if c.Client {
		usages = append(usages, "client")
	}
	return usages
}

func days(d time.Duration) string {
	if d%(24*time.Hour) == 0 {
		return english.Count(int(d/(24*time.Hour)), "day")
	}
	return d.String()
}

// describeCertificate formats a certificate's properties, one per line. It omits the key algorithm
// if that is the default.
func describeCertificate(cn string, organization, names, addresses, usages []string, key KeyAlgorithm, issuer, validity string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "subject       CN=%s", cn)
	for _, o := range sorted(organization) {
		fmt.Fprintf(&b, ", O=%s", o)
	}
	fmt.Fprintf(&b, "\nissuer        %s\nusages        %s\n%s\n", issuer, strings.Join(usages, ", "), validity)
	if key != KeyDefault {
		fmt.Fprintf(&b, "key           %s\n", key)
	}
	for _, n := range sorted(names) {
		fmt.Fprintf(&b, "SAN           DNS %s\n", n)
	}
	for _, a := range sorted(addresses) {
		fmt.Fprintf(&b, "SAN           IP %s\n", a)
	}
	return b.String()
}

// describe formats a certificate from a host in the same format as Certificate.Text. A nil
// certificate stands for a file that could not be parsed. The last argument is the time layout for
// the validity dates.
func (c Certificate) describe(cert *x509.Certificate, layout string) string {
	if cert == nil {
		return "not a certificate\n"
	}
	return describeCertificate(cert.Subject.CommonName, cert.Subject.Organization, cert.DNSNames, addressStrings(cert.IPAddresses), UsagesOf(cert), AlgorithmOf(cert.PublicKey), c.issuerName(cert),
		fmt.Sprintf("valid         %s to %s", cert.NotBefore.UTC().Format(layout), cert.NotAfter.UTC().Format(layout)))
}

func sorted(s []string) []string { return slices.Sorted(slices.Values(s)) }

// Diff compares the certificate on the host with the specification. To check expiry, it uses the
// time that the host's clock showed when the facts were collected.
func (c Certificate) Diff(facts fact.Set) (Change, error) {
	found, err := facts.File(c.Path)
	if err != nil {
		return Change{}, err
	}
	key, err := facts.File(c.KeyPath)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp, Evidence: found.SHA256}
	record, known := recorded(facts, c.ID())
	if !found.Exists {
		change.Action = Create
		if known {
			change.because(Drift, "deleted on the host")
		}
		change.Text = &Text{Name: "certificate", After: c.Text()}
		return change, nil
	}
	if found.Type != "file" {
		return Change{}, fmt.Errorf("%s: expected a certificate, found a %s; move it aside", c.Path, found.Type)
	}
	cert, rest, err := firstCertificate(found.Content)
	if err != nil {
		change.because(Drift, err.Error())
	} else {
		if !bytes.Equal(bytes.TrimSpace(rest), bytes.TrimSpace(c.Chain)) {
			change.because(Intent, "its chain does not match CA "+c.Authority)
		}
		change.Reasons = append(change.Reasons, c.judge(cert, facts.Host.Time, known && record.Files[c.Path] == found.SHA256)...)
	}
	switch {
	case !key.Exists:
		change.because(Drift, "private key missing")
	case record.Files[c.KeyPath] != "" && record.Files[c.KeyPath] != key.SHA256:
		change.because(Drift, "private key changed on the host")
	case record.Files[c.Path] != "" && record.Files[c.Path] != found.SHA256 && !c.renewed(facts):
		// The certificate may match the specification, but not the private key.
		change.because(Drift, "certificate changed on the host")
	case !known && len(change.Reasons) == 0:
		change.because(Missing, "exists, but was not issued by kinstall")
	}
	if len(change.Reasons) > 0 {
		change.Action = Replace
		change.Text = &Text{Name: "certificate", Before: c.describe(cert, time.DateOnly), After: c.Text()}
		return change, nil
	}
	// The record keeps the digest of the certificate as kinstall issued it, so that a renewal on the
	// host restarts no service.
	change.Record = c.KeyOwn().Record(map[string]string{c.Path: cmp.Or(record.Files[c.Path], found.SHA256), c.KeyPath: key.SHA256})
	change.Record.Content = PublicKeyDigest(cert)
	fields := c.KeyOwn().fields(key)
	for i := range fields {
		fields[i].Name = "key " + fields[i].Name
	}
	for _, f := range append(fields, c.Own().fields(found)...) {
		change.Action = Update
		change.Fields = append(change.Fields, f)
		change.because(Drift, fmt.Sprintf("%s %s instead of %s", f.Name, f.Before, f.After))
	}
	return change, nil
}

// PublicKeyDigest identifies a certificate and its renewals on the host, which keep the key.
func PublicKeyDigest(cert *x509.Certificate) string { return SHA256(cert.RawSubjectPublicKeyInfo) }

// renewed reports whether the host has another certificate than kinstall issued, for the same key.
func (c Certificate) renewed(facts fact.Set) bool {
	found, _ := facts.File(c.Path)
	record, _ := recorded(facts, c.ID())
	if found.SHA256 == record.Files[c.Path] {
		return false
	}
	cert, err := ParseCertificate(found.Content)
	return err == nil && record.Content == PublicKeyDigest(cert)
}

// Ended reports whether the certificate on the host has expired, by the host's clock.
func (c Certificate) Ended(facts fact.Set) bool {
	found, err := facts.File(c.Path)
	return err == nil && ended(found.Content, facts)
}

// Ended reports whether the kubelet's current certificate has expired.
func (c RotatedCertificate) Ended(facts fact.Set) bool {
	found, err := facts.Certificates(c.Wanted.Path)
	return err == nil && ended(found.PEM, facts)
}

func ended(content []byte, facts fact.Set) bool {
	cert, _, err := firstCertificate(content)
	return err == nil && cert.NotAfter.Before(facts.Host.Time)
}

// The method judge returns the reasons to reissue cert at the given time.
//
// issuedHere is true if cert has the digest that kinstall recorded when it issued the certificate.
// The function then only compares the issuer's key ID, and skips the signature check. With
// thousands of hosts, signature checks would take longer than the rest of the plan.
func (c Certificate) judge(cert *x509.Certificate, now time.Time, issuedHere bool) []Reason {
	var reasons []Reason
	if cert.Subject.CommonName != c.CommonName {
		reasons = append(reasons, Reason{Intent, fmt.Sprintf("subject is CN=%s", cert.Subject.CommonName)})
	}
	if a, b := sorted(cert.Subject.Organization), sorted(c.Organization); strings.Join(a, ",") != strings.Join(b, ",") {
		reasons = append(reasons, Reason{Intent, fmt.Sprintf("organization is %q", strings.Join(a, ","))})
	}
	reasons = append(reasons, compareNames(cert.DNSNames, c.DNSNames)...)
	reasons = append(reasons, compareNames(addressStrings(cert.IPAddresses), c.Addresses)...)
	if found := UsagesOf(cert); !c.fits(found) {
		reasons = append(reasons, Reason{Intent, fmt.Sprintf("usages are %q", strings.Join(found, ", "))})
	}
	if found := AlgorithmOf(cert.PublicKey); found != c.Key.Or() {
		reasons = append(reasons, Reason{Intent, fmt.Sprintf("key is %s instead of %s", found, c.Key.Or())})
	}
	withIssuer := false
	if len(c.Issuer) == 0 {
		reasons = append(reasons, Reason{Follows, "CA " + c.Authority + " will be created"})
	} else if issuer, err := ParseCertificate(c.Issuer); err != nil || (!issuedHere || !namesKeyOf(cert, issuer)) && cert.CheckSignatureFrom(issuer) != nil {
		if c.issuedBefore(cert) {
			reasons = append(reasons, Reason{Intent, "the CA " + c.Authority + " is replaced"})
		} else {
			reasons = append(reasons, Reason{Drift, "not issued by CA " + c.Authority})
		}
	} else {
		// A certificate can't be valid longer than its CA. If it already expires together with the
		// CA, renewing it would not extend it, so don't renew. The CA's expiry is reported
		// separately.
		withIssuer = !cert.NotAfter.Before(issuer.NotAfter)
	}
	switch left := cert.NotAfter.Sub(now); {
	case c.RenewNow && left >= 0:
		reasons = append(reasons, RenewedOnRequest)
	case left < c.RenewBefore && withIssuer:
	case left < min(0, c.RenewBefore):
		reasons = append(reasons, Reason{Expiry, "expired " + english.Count(int(-left/(24*time.Hour)), "day") + " ago"})
	case left < c.RenewBefore:
		reasons = append(reasons, Reason{Expiry, "expires in " + english.Count(int(left/(24*time.Hour)), "day")})
	case cert.NotBefore.After(now):
		reasons = append(reasons, Reason{Drift, "not valid yet by the host's clock"})
	}
	return reasons
}

// issuedBefore reports whether cert was signed by a CA that is still trusted, but no longer signs
// new certificates. c.Issuer lists such CAs after the current one.
func (c Certificate) issuedBefore(cert *x509.Certificate) bool {
	_, rest, err := firstCertificate(c.Issuer)
	for err == nil {
		var other *x509.Certificate
		if other, rest, err = firstCertificate(rest); err == nil && cert.CheckSignatureFrom(other) == nil {
			return true
		}
	}
	return false
}

// namesKeyOf reports whether cert's AuthorityKeyId matches the issuer's key (RFC 5280, 4.2.1.1).
func namesKeyOf(cert, issuer *x509.Certificate) bool {
	return len(issuer.SubjectKeyId) > 0 && bytes.Equal(cert.AuthorityKeyId, issuer.SubjectKeyId)
}

func compareNames(found, want []string) []Reason {
	var reasons []Reason
	for _, n := range sorted(want) {
		if !slices.Contains(found, n) {
			reasons = append(reasons, Reason{Intent, "SAN " + n + " missing"})
		}
	}
	for _, n := range sorted(found) {
		if !slices.Contains(want, n) {
			reasons = append(reasons, Reason{Intent, "SAN " + n + " no longer wanted"})
		}
	}
	return reasons
}

// issuerName returns c.Authority if that CA issued cert, and otherwise the common name of cert's
// issuer.
func (c Certificate) issuerName(cert *x509.Certificate) string {
	if issuer, err := ParseCertificate(c.Issuer); err == nil && cert.CheckSignatureFrom(issuer) == nil {
		return c.Authority
	}
	return cert.Issuer.CommonName
}

// The method fits reports whether a certificate's extended key usages match the specification. A
// certificate from an external signer may have additional usages.
func (c Certificate) fits(found []string) bool {
	if c.Remote {
		return !slices.ContainsFunc(c.Usages(), func(u string) bool { return !slices.Contains(found, u) })
	}
	return slices.Equal(found, c.Usages())
}

// UsagesOf returns a certificate's extended key usages: "server", "client" or both.
func UsagesOf(cert *x509.Certificate) []string {
	var usages []string
	for _, want := range []struct {
		usage x509.ExtKeyUsage
		name  string
	}{{x509.ExtKeyUsageServerAuth, "server"}, {x509.ExtKeyUsageClientAuth, "client"}} {
		if slices.Contains(cert.ExtKeyUsage, want.usage) {
			usages = append(usages, want.name)
		}
	}
	return usages
}

func addressStrings(addresses []net.IP) []string {
	var s []string
	for _, a := range addresses {
		s = append(s, a.String())
	}
	return s
}

// ParseCertificate reads a certificate in PEM.
func ParseCertificate(data []byte) (*x509.Certificate, error) {
	cert, _, err := firstCertificate(data)
	return cert, err
}

// firstCertificate parses the first PEM certificate in data and returns the remaining bytes.
func firstCertificate(data []byte) (cert *x509.Certificate, rest []byte, err error) {
	block, rest := pem.Decode(bytes.TrimSpace(data))
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, rest, fmt.Errorf("holds no PEM certificate")
	}
	cert, err = x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, rest, fmt.Errorf("holds no readable certificate: %w", err)
	}
	return cert, rest, nil
}
