package resource

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

// RotatedCertificate is a certificate that the kubelet renews itself
// (https://kubernetes.io/docs/reference/access-authn-authz/kubelet-tls-bootstrapping/). The key and
// certificate share one file, behind a symbolic link that the kubelet updates. kinstall provides
// the first certificate. After that it only checks the certificate, and intervenes if the kubelet
// fails to renew it.
type RotatedCertificate struct {
	// Wanted is the specification. Its Path is the symbolic link. Its KeyPath and RenewBefore are
	// ignored.
	Wanted Certificate
	// Takes holds the paths of the certificate and key that kinstall issued before rotation was
	// enabled. If that certificate is still valid, the kubelet uses it as its first certificate, so
	// that a running node keeps its credentials.
	Takes Pair
	// Unit is the service that reads the certificate at startup.
	Unit string
	// Join configures how the kubelet gets its first certificate if there is no valid earlier one
	// at c.Takes. If Join is set, the kubelet requests the certificate with a bootstrap token. If
	// Join is nil, kinstall issues the certificate.
	Join *Join
	// Requested is true if the kubelet requests its first certificate with its own node
	// credentials. Like Join, it applies only if there is no valid earlier certificate at c.Takes.
	Requested bool
}

// Pair holds the paths of a PEM certificate and its private key.
type Pair struct{ Path, KeyPath string }

// The method taken returns the specification that the earlier certificate at c.Takes must meet to
// be reused. The certificate needs to be valid for only one more hour, because the kubelet will
// renew it before it expires.
func (c RotatedCertificate) taken() Certificate {
	taken := c.Wanted
	taken.Path, taken.KeyPath, taken.RenewBefore = c.Takes.Path, c.Takes.KeyPath, time.Hour
	return taken
}

// Join configures TLS bootstrapping for a kubelet without a certificate. The bootstrap token never
// appears in a plan, is valid for minutes, and is deleted when the apply ends
// (https://kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens/).
type Join struct {
	Server    string // "https://HOST:PORT" of the API
	Authority string // path of the API server's CA certificate
	// File is the path of the bootstrap kubeconfig that holds the token. It is stored in memory,
	// not on disk.
	File string
}

// JoinGroup is the group of the bootstrap tokens that an apply creates.
const JoinGroup = "system:bootstrappers:kinstall"

func (c RotatedCertificate) ID() ID { return NewID(KindRotatedCertificate, c.Wanted.Path) }

func (c RotatedCertificate) Queries() []fact.Query {
	return append(c.taken().Queries(), fact.Query{Kind: fact.KindCertificates, Name: c.Wanted.Path})
}

// The constant late is a divisor of a certificate's lifetime. The kubelet's renewal is overdue when
// less than 1/20 (5%) of the lifetime remains. Kubelets normally renew after 70 to 90% of the
// lifetime (see client-go's certificate manager).
const late = 20

// rotatedRecord returns the state file entry of a certificate that the kubelet renews. The entry
// holds a constant instead of the certificate's digest, so a renewal does not make it outdated.
func rotatedRecord() fact.Record { return fact.Record{Digest: "renewed by the kubelet"} }

func (c RotatedCertificate) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Certificates(c.Wanted.Path)
	if err != nil {
		return Change{}, err
	}
	if !found.Exists {
		return c.first(facts, found)
	}
	change := Change{Action: NoOp, Record: rotatedRecord()}
	cert, reasons := c.judge(facts, found)
	if len(reasons) == 0 {
		return change, nil
	}
	change.Action, change.Reasons = Replace, reasons
	change.Text = &Text{Name: "certificate", Before: c.Wanted.describe(cert, time.DateTime), After: c.Text()}
	change.because(Follows, c.Unit+" is restarted to read it")
	return change, nil
}

// The method judge parses the certificate on the host and returns the reasons to replace it. cert
// is nil if parsing fails.
func (c RotatedCertificate) judge(facts fact.Set, found fact.Certificates) (cert *x509.Certificate, reasons []Reason) {
	cert, err := ParseCertificate(found.PEM)
	if err != nil {
		reasons = append(reasons, Reason{Drift, err.Error()})
	} else {
		spec := c.Wanted
		spec.RenewBefore = cert.NotAfter.Sub(cert.NotBefore) / late
		spec.Key = AlgorithmOf(cert.PublicKey) // the kubelet chooses the algorithm
		reasons = spec.judge(cert, facts.Host.Time, false)
		for i := range reasons {
			if reasons[i].Cause == Expiry {
				reasons[i].Text += ", and the kubelet has not renewed it"
			}
		}
	}
	if !found.Link {
		reasons = append(reasons, Reason{Drift, "a file instead of a link, which the kubelet can't replace"})
	}
	return cert, reasons
}

// The method first returns the Change for a host on which the kubelet has no certificate at
// c.Wanted.Path yet.
func (c RotatedCertificate) first(facts fact.Set, found fact.Certificates) (Change, error) {
	change := Change{Action: Create, Record: rotatedRecord()}
	if _, known := recorded(facts, c.ID()); known || found.Link {
		change.because(Drift, "missing on the host")
	}
	taken, err := c.taken().Diff(facts)
	if err != nil {
		return Change{}, err
	}
	if taken.Action == NoOp || taken.Action == Update {
		change.Evidence = taken.Evidence
		change.Fields = []Field{{Name: "takes over", After: c.Takes.Path}}
		return change, nil
	}
	if c.Requested && len(change.Reasons) == 0 {
		change.Action = Deferred
		change.because(Unknown, "the kubelet requests it after it starts")
		return change, nil
	}
	if len(change.Reasons) > 0 {
		change.because(Follows, c.Unit+" is restarted to read it")
	}
	change.Text = &Text{Name: "certificate", After: c.Text()}
	return change, nil
}

// Text describes the specification for display in a plan, one property per line.
func (c RotatedCertificate) Text() string {
	w := c.Wanted
	validity := fmt.Sprintf("validity      %s, renewed by the kubelet", days(w.Validity))
	if c.Requested {
		validity = "validity      set by the controller manager; the kubelet requests and renews it, and kinstall approves the CSRs"
	}
	if c.Join != nil {
		validity = "validity      set by the controller manager; the kubelet requests it with a token and renews it"
	}
	return describeCertificate(w.CommonName, w.Organization, w.DNSNames, w.Addresses, w.Usages(), w.Key.Or(), w.Authority, validity)
}

// Joined waits until a bootstrapping kubelet has its certificate, and then removes the bootstrap
// token from the host.
type Joined struct {
	Certificate RotatedCertificate
	File        string // the bootstrap kubeconfig, as in Join.File
}

func (j Joined) ID() ID { return NewID(KindJoined, j.File) }

// Queries checks whether the kubelet's certificate and the bootstrap kubeconfig exist. It does not
// fetch the kubeconfig's content, which holds the token.
func (j Joined) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindCertificates, Name: j.Certificate.Wanted.Path}, {Kind: fact.KindFile, Name: j.File}}
}

func (j Joined) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Certificates(j.Certificate.Wanted.Path)
	if err != nil {
		return Change{}, err
	}
	token, err := facts.File(j.File)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp}
	if _, wrong := j.Certificate.judge(facts, found); !found.Exists || len(wrong) > 0 {
		change.Action = Deferred
		change.because(Unknown, "the kubelet requests its certificate when it starts")
	} else if token.Exists {
		change.Action = Update
		change.Fields = []Field{{Name: "token", Before: "on the host", Sensitive: true}}
		change.because(Drift, "the kubelet has its certificate")
	}
	return change, nil
}
