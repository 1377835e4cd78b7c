package resource

import (
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
)

// Directory is a directory; what lies in it is not managed by it.
type Directory struct {
	Path string
	Ownership
	// Unit is the program whose data it is, "" for none. The program runs as Owner,
	// a system user with a group of the same name, which is made if the host has
	// none; everything in the directory belongs to it, of which Inner, directories
	// that the program makes, are looked at. As an input of the unit it changes hands
	// in the unit's turn, while the program is stopped.
	Unit  string
	Inner []string // "/var/lib/etcd/member"
	// Like is where the program has its data by default: SELinux' policy knows that
	// place, and this one is treated alike.
	Like string
}

func (d Directory) ID() ID { return NewID(KindDirectory, d.Path) }

// Own returns the ownership with defaults: 0755, root.
func (d Directory) Own() Ownership { return d.withDefaults(0o755) }

func (d Directory) Queries() []fact.Query {
	queries := []fact.Query{{Kind: fact.KindFile, Name: d.Path}}
	for _, inner := range d.Inner {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: inner})
	}
	return queries
}

// InputDigest says nothing of what is in it: a unit knows that by itself.
func (d Directory) InputDigest(fact.Set) (string, bool) { return d.Own().digest(), true }

// AsFound is the directory with the ownership that it has now; false if it is
// not there.
func (d Directory) AsFound(facts fact.Set) (Directory, bool) {
	found, err := facts.File(d.Path)
	if err != nil || !found.Exists {
		return d, false
	}
	d.Ownership = Ownership{Mode: found.Mode, Owner: found.Owner, Group: found.Group}
	return d, true
}

func (d Directory) Diff(facts fact.Set) (Change, error) {
	found, err := facts.File(d.Path)
	if err != nil {
		return Change{}, err
	}
	own := d.Own()
	change := Change{Action: NoOp, Record: fact.Record{Digest: own.digest()}}
	switch {
	case !found.Exists:
		change.Action = Create
		change.Fields = own.fieldsOfNew()
		return change, nil
	case found.Type != "directory":
		if found.Type == "link" { // programs don't find all that is mounted below one
			return Change{}, fmt.Errorf("%s: a link to %s is in the way of a directory; remove it, and have that directory mounted in its place (`mount --bind`, and a line in /etc/fstab)", d.Path, found.Target)
		}
		return Change{}, fmt.Errorf("%s: a %s is in the way of a directory; move it aside", d.Path, found.Type)
	}
	compareOwnership(&change, facts, d.ID(), own, found)
	for _, inner := range d.Inner {
		found, err := facts.File(inner)
		if err != nil {
			return Change{}, err
		}
		if found.Exists && (found.Owner != own.Owner || found.Group != own.Group) && len(change.Fields) == 0 {
			change.Fields = append(change.Fields, Field{Name: "owner of " + inner, Before: found.Owner + ":" + found.Group, After: own.Owner + ":" + own.Group})
			change.because(Drift, fmt.Sprintf("%s belongs to %s", inner, found.Owner))
		}
	}
	if len(change.Fields) > 0 {
		change.Action = Update
	}
	return change, nil
}
