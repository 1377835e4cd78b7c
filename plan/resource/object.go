package resource

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Object is an object of the Kubernetes API, applied by the server
// (server-side apply, field manager "kinstall").
type Object struct {
	APIVersion string
	Kind       string
	Namespace  string
	Name       string
	Manifest   []byte // JSON
	YAML       string // the same for people
	// Conditional says that steps before it change what the server takes: that it
	// refuses the object now is no verdict.
	Conditional bool
	Addon       bool   // an object of an add-on, whose pods are waited for
	Place       string // where the user wrote it, as FILE:LINE; "" for kinstall's own
}

// Workload reports whether it has pods that can be waited for.
func (o Object) Workload() bool {
	return slices.Contains([]string{"apps/v1/Deployment", "apps/v1/DaemonSet", "apps/v1/StatefulSet", "batch/v1/Job"}, o.APIVersion+"/"+o.Kind)
}

// ID is "object:apps/v1/Deployment/kube-system/coredns".
func (o Object) ID() ID { return NewID(KindObject, o.key()) }

func (o Object) key() string {
	return o.APIVersion + "/" + o.Kind + "/" + o.Namespace + "/" + o.Name
}

// AppliedAnnotation on an object holds the digest of the manifest that kinstall
// applied last. It is written with the object, so that it is right whoever
// applied; it tells a change of the inventory from one on the cluster.
const AppliedAnnotation = "kinstall.io/applied"

// Digest identifies the manifest.
func (o Object) Digest() string { return SHA256(o.Manifest) }

func (o Object) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindObject, Name: o.key(), Manifest: o.Manifest}}
}

func (o Object) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Object(o.key())
	if errors.Is(err, fact.ErrNotObserved) {
		change := Change{Action: Deferred, Text: &Text{Name: "object", After: o.YAML}, Record: o.Remembered()}
		change.because(Unknown, "the API server does not answer yet")
		return change, nil
	}
	if err != nil {
		return Change{}, err
	}
	switch {
	case found.Refused != "" && (found.Exists || o.Addon): // kinstall's own new ones fit the API servers that come before them
		if o.Place != "" {
			found.Refused += " (" + o.Place + ")"
		}
		if !o.Conditional {
			return Change{}, fmt.Errorf("the API server refuses it: %s", found.Refused)
		}
		change := Change{Action: Deferred, Text: &Text{Name: "object", Before: found.Live, After: o.YAML}, Record: o.Remembered()}
		change.because(Unknown, "the API server would refuse it now: "+found.Refused)
		return change, nil
	case !found.Exists:
		return Change{Action: Create, Text: &Text{Name: "object", After: o.YAML}, Record: o.Remembered()}, nil
	case found.Live != found.Planned:
		change := Change{Action: Update, Text: &Text{Name: "object", Before: found.Live, After: found.Planned}, Record: o.Remembered()}
		switch {
		case found.Applied == o.Digest():
			change.because(Drift, "changed on the cluster")
		case found.Applied != "":
			change.because(Intent, "changed in the inventory")
		case found.Managed:
			change.because(Unknown, "differs; what kinstall applied before is not recorded")
		default:
			change.because(Missing, "exists, but was not applied by kinstall")
		}
		return change, nil
	}
	return Change{Action: NoOp, Record: o.Remembered()}, nil
}

// Remembered is what the state says of an object: that kinstall brought it, and for whom.
func (o Object) Remembered() fact.Record {
	if o.Addon {
		return fact.Record{Digest: addonRecord}
	}
	return fact.Record{Digest: "applied"}
}

const addonRecord = "addon"

// holding are the kinds of objects with which others would go, or data: what is in a
// namespace, all objects of a kind, what a volume holds.
var holding = []string{"Namespace", "CustomResourceDefinition", "PersistentVolume", "PersistentVolumeClaim"}

// Stays reports whether an object of an add-on stays on the cluster when it leaves the
// inventory: others may have put something into it.
func (o Orphan) Stays() bool {
	words := strings.Split(o.Was.Name(), "/")
	return o.Was.Kind() == KindObject && o.Record.Digest == addonRecord && len(words) > 2 && slices.Contains(holding, words[len(words)-3])
}
