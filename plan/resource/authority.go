package resource

import (
	"bytes"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

// SharedPrefix starts the name of a secret that the hosts of a custom step share.
const SharedPrefix = "step-"

// Authority is key material stored on the local machine: a CA, the service account signing key
// pair, or a random secret that the hosts of a custom step share.
type Authority struct {
	Name       string // "kubernetes", "etcd", "front-proxy", "service-account", "step-NAME"
	Shared     bool   // true for the shared secret of a step
	CommonName string // common name of a CA; "" for a bare key pair
	Subject    Subject
	// Key is the algorithm for a new key. An existing key keeps its algorithm.
	Key      KeyAlgorithm
	Validity time.Duration
	Exists   bool
	// Certificate is the PEM certificate of an existing CA, or nil for a bare key pair.
	Certificate []byte
	// Remote is true if an external signer holds the private key.
	Remote bool
	// Encrypt is true if the private key file should be encrypted. Encrypted is true if the file is
	// already encrypted.
	Encrypt, Encrypted bool
	// Stage is the stage of a CA or key rotation that this apply performs, or "" if there is no
	// rotation.
	Stage Stage
}

// Stage is one stage in the rotation of a CA or signing key. A stage may begin only after all hosts
// have received the changes of the previous stage.
type Stage string

// The rotation stages, in order.
const (
	StageTrust  Stage = "trust"  // all components trust both the old and the new CA
	StageSign   Stage = "sign"   // the new CA signs, and certificates from the old CA are reissued
	StageForget Stage = "forget" // the old CA is no longer trusted
)

// fields describes the effect of the stage for display in a plan.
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

// Ends returns the CA's expiry time. The second result is false if the CA does not exist yet, or if
// the Authority is a key pair without a certificate.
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

// SelfSigned reports whether the CA is a root CA.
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
			change = Change{Action: Update, Sensitive: true, Fields: []Field{{Name: key, Before: "unencrypted", After: encrypted}}}
			change.because(Intent, "its "+key+" is stored unencrypted")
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

// Part selects what an AuthorityFile contains, such as a CA's certificate or its private key.
type Part string

// The possible contents of an AuthorityFile.
const (
	PartCertificate Part = "certificate"
	PartPrivateKey  Part = "private key"
	PartPublicKey   Part = "public key"
	// PartBundle is the CA certificate with its chain up to the root CA. It is used to verify
	// servers, because some clients accept only a root CA as a trust anchor.
	//
	// Client certificates must be verified with PartCertificate instead. Trusting the root would
	// also accept clients that the root's other intermediate CAs have signed.
	PartBundle Part = "certificate with its chain"
	// PartOwn is only the CA's own certificate, without other CAs that are also trusted.
	PartOwn Part = "own certificate"
	// PartVRRPPassword is the keepalived configuration line that authenticates the hosts of a
	// virtual IP to each other. The password is derived from the private key.
	PartVRRPPassword Part = "VRRP password"
	// PartShared is the secret that the hosts of a custom step share.
	PartShared Part = "secret"
)

// AuthorityFile is a copy of an Authority's key material on a host. Its content is the same on
// every host, and is unknown until the Authority exists.
type AuthorityFile struct {
	Authority string
	Part      Part
	Path      string
	Ownership
	// SHA256 is the digest of the content, or "" if the Authority does not exist yet.
	SHA256 string
	// Packages lists packages that may install their own file at Path. See File.Packages.
	Packages []string
}

func (f AuthorityFile) ID() ID { return NewID(KindAuthorityFile, f.Path) }

// Secret reports whether the file must be readable only by root.
func (f AuthorityFile) Secret() bool {
	return f.Part == PartPrivateKey || f.Part == PartVRRPPassword || f.Part == PartShared
}

// Own returns the ownership with defaults: mode 0600 for secrets, otherwise 0644.
func (f AuthorityFile) Own() Ownership {
	if f.Secret() {
		return f.withDefaults(0o600)
	}
	return f.withDefaults(0o644)
}

func (f AuthorityFile) Queries() []fact.Query {
	// If a certificate or public key differs from the desired one, also fetch its content. The
	// content shows which keys the host currently trusts.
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
		change.Fields = []Field{{Name: "holds", After: fmt.Sprintf("%s of %s", f.Part, f.Authority)}}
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
