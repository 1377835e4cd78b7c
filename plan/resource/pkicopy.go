package resource

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
)

// The paths of a control-plane node's copy of the pki directory and of the key that decrypts the
// copy. They are in different directory trees, so that an archive of one tree never contains both.
const (
	PKICopyPath    = "/var/lib/kinstall/pki-copy"
	PKICopyKeyPath = "/etc/kubernetes/pki/recovery.key"
)

// PKICopy is the encrypted copy of the pki directory and the lock file on a control-plane node. The
// first line of the copy is a header that lists the cluster's keys (see keyset.Header).
type PKICopy struct {
	// Keys describes the pki directory before the apply. Pending is true if the apply creates or
	// rotates a key. The copy's content is then known only during the apply.
	Keys    keyset.Set
	Pending bool
	// Forgets is true if the apply performs the last stage of a rotation, after which the old CA or
	// key is no longer trusted.
	Forgets bool
	// Secrets names the shared secrets of the inventory's custom steps.
	Secrets []string
	// EncryptionKey is the name of the key that the inventory selects for encryption at rest, or
	// "".
	EncryptionKey string
	Lock          []byte
	// Latest is the newest list of the cluster's keys among the copies on all control-plane nodes.
	Latest keyset.Record
}

func (c PKICopy) ID() ID { return NewID(KindPKICopy, PKICopyPath) }

func (c PKICopy) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindFile, Name: PKICopyPath}, {Kind: fact.KindKeyring, Name: PKICopyPath}, {Kind: fact.KindFile, Name: PKICopyKeyPath}}
}

// Own returns the ownership of the copy and its key.
func (c PKICopy) Own() Ownership { return Ownership{}.withDefaults(0o600) }

// Includes reports whether the named CA, key or secret from the pki directory belongs in the copy.
// A step's secret enters the copy when the inventory first uses it. It stays after the step is
// removed, because the copy may be the only place that has the secret when the step returns.
func (c PKICopy) Includes(name string) bool {
	_, stored := c.Latest.Keys[name]
	return stored || !strings.HasPrefix(name, keyset.StepPrefix) || slices.Contains(c.Secrets, name)
}

// Next takes the keys that are now in the pki directory, and returns the updated list of keys for
// the header of the copy.
func (c PKICopy) Next(keys keyset.Set) keyset.Record {
	keys = maps.Clone(keys)
	maps.DeleteFunc(keys, func(name string, _ keyset.Key) bool { return !c.Includes(name) })
	return c.Latest.Update(keys, c.EncryptionKey, c.Lock)
}

// ChangesKeys reports whether the apply uses a different set of keys than the newest copy on the
// control-plane nodes contains.
func (c PKICopy) ChangesKeys() bool {
	return c.Pending || !maps.EqualFunc(c.Next(c.Keys).Keys, c.Latest.Keys, func(a, b keyset.Key) bool { return a.Digest == b.Digest })
}

// FoundPKICopy returns the header of a host's copy of the pki directory. The second result is true
// if the host also has the key that decrypts the copy.
func FoundPKICopy(facts fact.Set) (header keyset.Header, decryptable bool, err error) {
	line, err := facts.Keyring(PKICopyPath)
	if err != nil {
		return keyset.Header{}, false, err
	}
	if header, err = keyset.ParseHeader(line.Value); err != nil {
		return keyset.Header{}, false, fmt.Errorf("%s %w", PKICopyPath, err)
	}
	key, err := facts.File(PKICopyKeyPath)
	return header, err == nil && key.SHA256 == header.KeySHA256, nil
}

func (c PKICopy) Diff(facts fact.Set) (Change, error) {
	file, err := facts.File(PKICopyPath)
	if err != nil {
		return Change{}, err
	}
	key, err := facts.File(PKICopyKeyPath)
	if err != nil {
		return Change{}, err
	}
	header, decryptable, err := FoundPKICopy(facts)
	if errors.Is(err, keyset.ErrNewerFormat) || errors.Is(err, fact.ErrNotObserved) {
		return Change{}, err
	}
	record, known := recorded(facts, c.ID())
	change := Change{Action: Update, Sensitive: true, Evidence: file.SHA256, Record: record}
	switch own := c.Own(); {
	case !file.Exists:
		change.Action = Create
		change.Fields = []Field{{Name: "holds", After: "pki/ and the lock file, encrypted, for `kinstall recover`"}}
		if known {
			change.because(Drift, "deleted on the host")
		}
	case c.ChangesKeys():
		change.because(Intent, "the keys in pki/ change")
	case decryptable && header.Lock != keyset.Digest(c.Lock):
		change.because(Intent, "the lock file changes")
	case decryptable && !header.Equal(c.Next(c.Keys)):
		change.because(Intent, "is out of date")
	case !known:
		change.because(Unknown, "the host has no record of it")
	case !decryptable, record.Files[PKICopyPath] != file.SHA256, len(own.fields(file))+len(own.fields(key)) > 0:
		change.because(Drift, "changed on the host")
	default:
		change.Action = NoOp
	}
	return change, nil
}
