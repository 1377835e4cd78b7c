package resource

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
)

// Package is a package of the distribution.
type Package struct {
	Name string // the Debian package name
	// Disables is the path of a symbolic link, or "". The package creates this link to enable one
	// of its configuration files. kinstall removes the link after it installs the package, unless
	// the link existed before.
	Disables string
}

func (p Package) ID() ID { return NewID(KindPackage, p.Name) }

func (p Package) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindPackage, Name: p.Name}}
}

// Names translates the Debian package name into the names of the equivalent packages in the host's
// distribution.
func (p Package) Names(facts fact.Set) []string {
	release, _ := distribution.Of(&facts.Host)
	return release.Packages(p.Name)
}

// InputDigest returns a constant, so that a new version of the package does not restart the units
// that depend on it.
func (p Package) InputDigest(fact.Set) (string, bool) { return "installed", true }

func (p Package) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Package(p.Name)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp, Record: fact.Record{Digest: "installed"}}
	if !found.Installed {
		change.Action = Create
		if names := p.Names(facts); !slices.Equal(names, []string{p.Name}) {
			change.Fields = append(change.Fields, Field{Name: "installs", After: strings.Join(names, ", ")})
		}
		if release, _ := distribution.Of(&facts.Host); p.Disables != "" && release.Like().EnablesDefaults {
			change.Fields = append(change.Fields, Field{Name: p.Disables, Before: "enabled by the package", After: "disabled"})
		}
		change.compareRecord(facts, p.ID(), "installed")
	}
	return change, nil
}
