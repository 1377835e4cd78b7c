package resource

import (
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
)

// Directory is a directory on a host. Its contents are not managed.
type Directory struct {
	Path string
	Ownership
	// Unit is the service that stores its data in the directory, or "". The service runs as the
	// directory's owner. That system user and a group of the same name are created if they are
	// missing.
	//
	// The user must own every file in the directory, but Diff checks only the subdirectories listed
	// in the field Inner, which the service creates. A change of owner restarts the service in a
	// rolling update, and the files get their new owner while the service is stopped.
	Unit  string
	Inner []string // "/var/lib/etcd/member"
	// Like is the service's default data directory. The SELinux policy defines labels for that
	// default path, and kinstall gives the same labels to this directory.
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

// InputDigest covers only the ownership, because the unit manages the contents itself.
func (d Directory) InputDigest(fact.Set) (string, bool) { return d.Own().digest(), true }

// AsFound returns a copy of d with the owner and mode that the directory currently has on the host.
// It returns false if the directory does not exist.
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
		if found.Type == "link" { // programs can miss mounts below a symbolic link
			return Change{}, fmt.Errorf("%s: expected a directory, found a link to %s; remove the link, and bind-mount the target there instead (`mount --bind`, and a line in /etc/fstab)", d.Path, found.Target)
		}
		return Change{}, fmt.Errorf("%s: expected a directory, found a %s; move it aside", d.Path, found.Type)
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
