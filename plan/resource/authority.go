package resource

import (
	"bytes"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

// SharedPrefix begins the names of what the hosts of a step share.
const SharedPrefix = "step-"

// Authority is material kept on the operator's machine: a certificate
// authority, the key pair that signs service account tokens, or a random secret that
// the hosts of a step share.
type Authority struct {
	Name       string // "kubernetes", "etcd", "front-proxy", "service-account", "step-NAME"
	Shared     bool   // it is such a secret
	CommonName string // of a certificate authority; "" for a bare key pair
	Subject    Subject
	// Key is the algorithm of its key when it is made; one that exists keeps its own.
	Key      KeyAlgorithm
	Validity time.Duration
	Exists   bool
	// Certificate of an authority that exists, in PEM; nil of a bare key pair.
	Certificate []byte
	// Remote says that somebody else keeps its key.
	Remote bool
	// Encrypt says that its private key is to be encrypted in its file, and
	// Encrypted that it is.
	Encrypt, Encrypted bool
	// Stage is what its replacement by another one comes to, "" for none.
	Stage Stage
}

// Stage is one of those in which an authority is replaced by a new one of its name. The
// next may begin when all hosts have what it changes.
type Stage string

// The stages, in their order.
const (
	StageTrust  Stage = "trust"  // all trust the new one beside the old one
	StageSign   Stage = "sign"   // the new one signs, and what the old one signed is issued anew
	StageForget Stage = "forget" // the old one is trusted no longer
)

// fields are what a stage changes of an authority.
func (s Stage) fields() []Field {
	switch s {
	case StageTrust:
		return []Field{{Name: "trusted", Before: "the old one", After: "the old and the new one"}}
	case StageSign:
		return []Field{{Name: "signs", Before: "the old one", After: "the new one"}}
	case StageForget:
		return []Field{{Name: "trusted", Before: "the old and the new one", After: "the new one"}}
	}
	return nil
}

// Ends returns the time at which a certificate authority ends; ok is false of
// one that does not exist, and of a bare key pair.
func (a Authority) Ends() (end time.Time, ok bool) {
	if a.CommonName == "" || len(a.Certificate) == 0 {
		return time.Time{}, false
	}
	cert, err := ParseCertificate(a.Certificate)
	if err != nil {
		return time.Time{}, false
	}
	return cert.NotAfter, true
}

// SelfSigned reports whether an authority's certificate is its own root.
func (a Authority) SelfSigned() bool {
	cert, err := ParseCertificate(a.Certificate)
	return err == nil && bytes.Equal(cert.RawIssuer, cert.RawSubject)
}

func (a Authority) ID() ID { return NewID(KindAuthority, a.Name) }

func (a Authority) Queries() []fact.Query { return nil }

func (a Authority) Diff(fact.Set) (Change, error) {
	const encrypted = "encrypted with age"
	key := "private key"
	if a.Shared {
		key = "secret"
	}
	if a.Exists {
		change := Change{Action: NoOp}
		if a.Stage != "" {
			change = Change{Action: Update, Sensitive: true, Fields: a.Stage.fields()}
			change.because(Intent, "is replaced by a new one")
			return change, nil
		}
		if a.Encrypt && !a.Encrypted && !a.Remote {
			change = Change{Action: Update, Sensitive: true, Fields: []Field{{Name: key, Before: "in the clear", After: encrypted}}}
			change.because(Intent, "its "+key+" lies in the clear")
		}
		return change, nil
	}
	change := Change{Action: Create, Sensitive: true}
	switch {
	case a.Shared:
		change.Fields = []Field{{Name: key, After: "new, random"}}
	case a.CommonName != "":
		change.Fields = []Field{{Name: "subject", After: "CN=" + a.CommonName + a.Subject.String()}, {Name: "validity", After: days(a.Validity)}}
		if a.Key.Or() != KeyDefault {
			change.Fields = append(change.Fields, Field{Name: "key", After: string(a.Key)})
		}
	default:
		change.Fields = []Field{{Name: "key", After: "new, for signing tokens"}}
	}
	if a.Encrypt {
		change.Fields = append(change.Fields, Field{Name: key, After: encrypted})
	}
	return change, nil
}

// Part is the half of an authority's material that a host holds.
type Part string

// The parts.
const (
	PartCertificate Part = "certificate"
	PartPrivateKey  Part = "private key"
	PartPublicKey   Part = "public key"
	// PartBundle is the certificate with those above it, up to its root: for who
	// verifies servers and may know of no other anchor than a root. Clients are
	// verified by PartCertificate: below the root there may be other authorities,
	// whose certificates are nobody's here.
	PartBundle Part = "certificate with its chain"
	// PartOwn is the certificate alone, where others are trusted beside it.
	PartOwn Part = "own certificate"
	// PartVRRPPassword is derived from the private key: the line of keepalived's
	// configuration by which hosts that share an address know each other.
	PartVRRPPassword Part = "VRRP password"
	// PartShared is all of what the hosts of a step share.
	PartShared Part = "secret"
)

// AuthorityFile is an authority's material on a host: one and the same
// wherever it is. While the authority does not exist its bytes are unknown.
type AuthorityFile struct {
	Authority string
	Part      Part
	Path      string
	Ownership
	// SHA256 is the digest of the bytes, "" while the authority does not exist.
	SHA256 string
	// Packages may bring a file of their own to the path, see File.
	Packages []string
}

func (f AuthorityFile) ID() ID { return NewID(KindAuthorityFile, f.Path) }

// Secret reports whether it is for root's eyes only.
func (f AuthorityFile) Secret() bool {
	return f.Part == PartPrivateKey || f.Part == PartVRRPPassword || f.Part == PartShared
}

// Own returns the ownership with defaults: 0600 for what is secret, else 0644.
func (f AuthorityFile) Own() Ownership {
	if f.Secret() {
		return f.withDefaults(0o600)
	}
	return f.withDefaults(0o644)
}

func (f AuthorityFile) Queries() []fact.Query {
	// A certificate or public key that differs tells which keys the host trusts.
	return []fact.Query{{Kind: fact.KindFile, Name: f.Path, WantSHA256: f.SHA256, Content: !f.Secret()}}
}

func (f AuthorityFile) InputDigest(fact.Set) (string, bool) { return f.SHA256, f.SHA256 != "" }

func (f AuthorityFile) Diff(facts fact.Set) (Change, error) {
	found, err := facts.File(f.Path)
	if err != nil {
		return Change{}, err
	}
	own := f.Own()
	change := Change{Action: NoOp, Sensitive: true, Evidence: found.SHA256}
	if f.SHA256 != "" {
		change.Record = own.Record(map[string]string{f.Path: f.SHA256})
	}
	_, ours := recorded(facts, f.ID())
	switch {
	case found.Exists && f.SHA256 == "" && f.Part == PartShared && ours:
		return Change{}, fmt.Errorf("%s: the host has a secret that is not in the pki directory; restore the file %s.key there, or write a new secret to it, which replaces the old one on all hosts of the step", f.Path, f.Authority)
	case found.Exists && f.SHA256 == "" && f.Part != PartShared:
		return Change{}, fmt.Errorf("%s: the host has a %s that is not in the pki directory; if kinstall installed the host, restore %q with `kinstall recover` or from a backup: a new key would invalidate everything that the old one signed", f.Path, f.Part, f.Authority)
	case !found.Exists:
		change.Action = Create
		change.Fields = []Field{{Name: "holds", After: fmt.Sprintf("%s of authority %s", f.Part, f.Authority)}}
		if f.Part == PartShared {
			change.Fields[0].After = "the secret " + f.Authority
		}
		if ours {
			change.because(Drift, "deleted on the host")
		}
		return change, nil
	case found.SHA256 != f.SHA256:
		change.Action = Update
		change.Reasons = append(change.Reasons, cause(facts, f.ID(), f.Path, f.SHA256, found.SHA256))
	}
	compareOwnership(&change, facts, f.ID(), own, found)
	if len(change.Fields) > 0 {
		change.Action = Update
	}
	return change, nil
}
