package resource

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
)

// Ownership is the owner, group and mode of a path.
type Ownership struct {
	Mode  uint32 // permission bits; 0 means the default for the type of resource
	Owner string // "" means root
	Group string // "" means root
}

func (o Ownership) withDefaults(mode uint32) Ownership {
	if o.Mode == 0 {
		o.Mode = mode
	}
	if o.Owner == "" {
		o.Owner = "root"
	}
	if o.Group == "" {
		o.Group = "root"
	}
	return o
}

// fieldsOfNew returns the mode and owner that a plan shows for a file or directory that will be
// created. It omits the owner if that is root:root.
func (o Ownership) fieldsOfNew() []Field {
	fields := []Field{{Name: "mode", After: fmt.Sprintf("%04o", o.Mode)}}
	if o.Owner != "root" || o.Group != "root" {
		fields = append(fields, Field{Name: "owner", After: o.Owner + ":" + o.Group})
	}
	return fields
}

// fields returns the differences between the desired and the observed ownership.
func (o Ownership) fields(found fact.File) []Field {
	var fields []Field
	if found.Mode != o.Mode {
		fields = append(fields, Field{Name: "mode", Before: fmt.Sprintf("%04o", found.Mode), After: fmt.Sprintf("%04o", o.Mode)})
	}
	if found.Owner != o.Owner || found.Group != o.Group {
		fields = append(fields, Field{Name: "owner", Before: found.Owner + ":" + found.Group, After: o.Owner + ":" + o.Group})
	}
	return fields
}

// digest encodes the ownership for the host's state. Diff uses the recorded value to distinguish a
// change in the inventory from a change on the host.
func (o Ownership) digest() string {
	mode := strconv.FormatUint(uint64(o.Mode), 8)
	return "0000"[min(len(mode), 4):] + mode + " " + o.Owner + ":" + o.Group
}

// Record returns the state file entry for files with this ownership. The argument maps each file's
// path to the digest of its content.
func (o Ownership) Record(digests map[string]string) fact.Record {
	return fact.Record{Digest: o.digest(), Files: digests}
}

// compareOwnership compares a file's mode and owner on the host with the desired ones. It adds each
// difference, with its reason, to the given Change.
func compareOwnership(change *Change, facts fact.Set, id ID, want Ownership, found fact.File) {
	fields := want.fields(found)
	if len(fields) == 0 {
		return
	}
	change.Fields = append(change.Fields, fields...)
	record, ok := recorded(facts, id)
	for _, f := range fields {
		text := fmt.Sprintf("%s %s instead of %s", f.Name, f.Before, f.After)
		if ok && record.Digest == want.digest() {
			change.because(Drift, text+", changed on the host")
		} else {
			change.because(Intent, text)
		}
	}
}

// File is a regular file with exactly the given content.
type File struct {
	Path    string
	Content string
	SHA256  string // digest of Content, in lower-case hex; "" to compute it on demand
	Ownership
	// Sensitive content is neither fetched nor shown.
	Sensitive bool
	// Test validates the new file before it replaces the old file. If the configuration has several
	// files, the test reads the other files from the host. The test is skipped if the program is
	// not installed yet.
	Test ConfigTest
	// Packages lists distribution packages that may install their own file at the same path. When
	// an apply installs such a package, it also overwrites the package's file with this one.
	Packages []string
	// Elsewhere holds variants of the file, by family of Linux distributions. A host of a listed
	// family gets the variant instead of this file.
	Elsewhere map[string]File
	// Format is set for a configuration file that other programs rewrite. A file on the host that
	// has the same settings then needs no change, whatever its layout and comments are.
	Format Format
	// Import is set if Content imports drop-ins although the inventory does not request that. A
	// host may then get the content without the import.
	Import *OptionalImport
}

// On returns the variant of the file for the host's distribution and drop-ins.
func (f File) On(facts fact.Set) File {
	if f.Import != nil && f.omitsImport(facts) {
		f = f.withoutImport(facts)
	}
	if len(f.Elsewhere) == 0 {
		return f
	}
	if release, ok := distribution.Of(&facts.Host); ok {
		if other, ok := f.Elsewhere[release.Family.Name]; ok {
			return other
		}
	}
	return f
}

func (f File) ID() ID { return NewID(KindFile, f.Path) }

// Own returns the ownership with defaults: 0644 (0600 if sensitive), root.
func (f File) Own() Ownership {
	if f.Sensitive {
		return f.withDefaults(0o600)
	}
	return f.withDefaults(0o644)
}

func (f File) Queries() []fact.Query {
	queries := []fact.Query{{Kind: fact.KindFile, Name: f.Path, WantSHA256: f.Digest(), Content: !f.Sensitive}}
	for _, other := range f.Elsewhere {
		queries = append(queries, other.Queries()...)
	}
	if f.Import != nil {
		queries = append(queries, f.Import.DropIns.Query())
	}
	return queries
}

// InputDigest returns the digest of the content. It ignores an optional import, so that a unit does
// not restart when another program adds that import.
func (f File) InputDigest(facts fact.Set) (string, bool) {
	if f.Import != nil {
		return f.Import.WithoutSHA256, true
	}
	return f.On(facts).Digest(), true
}

// Digest is the SHA-256 of the content, in lower-case hex.
func (f File) Digest() string {
	if f.SHA256 != "" {
		return f.SHA256
	}
	return SHA256([]byte(f.Content))
}

func (f File) Diff(facts fact.Set) (Change, error) {
	own := f.On(facts)
	digest := own.Digest()
	if found, _ := facts.File(own.Path); own.hasSettings(found) {
		digest = found.SHA256
	}
	change, err := diffContent(facts, f.ID(), own.Path, own.Content, digest, own.Own(), own.Sensitive)
	if err == nil {
		change.Record.Files[own.Path] = own.Digest() // record the planned content, not another program's layout
	}
	if own.Path != f.Path && change.Changes() && err == nil {
		change.Fields = slices.Insert(change.Fields, 0, Field{Name: "path", After: own.Path})
	}
	return change, err
}

// diffContent compares the file at the given path with the desired content and ownership. The
// caller also passes the SHA-256 of the desired content.
func diffContent(facts fact.Set, id ID, path, want, digest string, own Ownership, sensitive bool) (Change, error) {
	found, err := facts.File(path)
	if err != nil {
		return Change{}, err
	}
	change := Change{
		Action:    NoOp,
		Sensitive: sensitive,
		Evidence:  found.SHA256,
		Record:    own.Record(map[string]string{path: digest}),
	}
	switch {
	case !found.Exists:
		change.Action = Create
		if _, ok := recorded(facts, id); ok {
			change.because(Drift, "deleted on the host")
		}
		if !sensitive {
			change.Text = &Text{Name: "content", After: want}
		}
		change.Fields = own.fieldsOfNew()
		return change, nil
	case found.Type != "file":
		return Change{}, fmt.Errorf("%s: expected a file, found a %s; move it aside", path, found.Type)
	}
	if found.SHA256 != digest {
		change.Action = Update
		change.Reasons = append(change.Reasons, cause(facts, id, path, digest, found.SHA256))
		switch {
		case found.ContentLeftOut:
			change.Fields = append(change.Fields,
				Field{Name: "size", Before: fmt.Sprintf("%d bytes, too large to be shown", found.Size), After: fmt.Sprintf("%d bytes", len(want))},
				Field{Name: "sha256", Before: found.SHA256, After: digest})
		case !sensitive:
			change.Text = &Text{Name: "content", Before: string(found.Content), After: want}
		}
	}
	compareOwnership(&change, facts, id, own, found)
	if len(change.Fields) > 0 {
		change.Action = Update
	}
	return change, nil
}
