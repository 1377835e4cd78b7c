package resource

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Object is a Kubernetes API object. kinstall uses server-side apply with the field manager
// "kinstall", or "helm" if the object belongs to a release.
type Object struct {
	APIVersion string
	Kind       string
	Namespace  string
	Name       string
	Manifest   []byte // JSON
	YAML       string // the manifest without secrets, for display in a plan
	// Conditional is true if earlier steps may change whether the API server accepts the object. A
	// rejection at plan time is then not an error.
	Conditional bool
	Addon       bool   // true if the object belongs to an add-on
	Owner       string // the name of that add-on
	Place       string // where the user defined the object, as FILE:LINE; "" for kinstall's built-in objects

	// Release is the Helm release that contains the object, as NAMESPACE/NAME. If ByHelm is true,
	// Helm applies the object during the release's step. The object's own step then only shows the
	// change in the plan.
	Release string
	ByHelm  bool
	// IfOwned protects an existing object that someone else created. If it is true, kinstall
	// updates the object only if it has applied that object before. A missing object is still
	// created.
	IfOwned bool
	// SelfDeleting is true for a Job with ttlSecondsAfterFinished.
	SelfDeleting bool
	// Once is true if the object's add-on has install_once. The object then gets no state record.
	// If IfMissing is true, an existing object is never changed.
	Once, IfMissing bool
	// Ignore lists the fields that keep their live values. See inventory.Addon.IgnoredFields.
	Ignore [][]string
}

// Workload reports whether the object has pods that apply waits for.
func (o Object) Workload() bool {
	return slices.Contains([]string{"apps/v1/Deployment", "apps/v1/DaemonSet", "apps/v1/StatefulSet", "batch/v1/Job"}, o.APIVersion+"/"+o.Kind)
}

// ID is "object:apps/v1/Deployment/kube-system/coredns".
func (o Object) ID() ID { return NewID(KindObject, o.key()) }

func (o Object) key() string {
	return o.APIVersion + "/" + o.Kind + "/" + o.Namespace + "/" + o.Name
}

// AppliedAnnotation holds the digest of the manifest that kinstall last applied. kinstall uses the
// digest to distinguish a change in the inventory from a change on the cluster. Because the digest
// is stored on the object itself, it is correct whoever ran the last apply.
const AppliedAnnotation = "kinstall.io/applied"

// Digest identifies the manifest.
func (o Object) Digest() string { return SHA256(o.Manifest) }

func (o Object) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindObject, Name: o.key(), Manifest: o.Manifest, Ignore: o.Ignore}}
}

func (o Object) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Object(o.key())
	if errors.Is(err, fact.ErrNotObserved) {
		return o.Compare(nil)
	}
	if err != nil {
		return Change{}, err
	}
	return o.Compare(&found)
}

// Compare is like Diff, but takes the result of the object query as its argument. The argument is
// nil if the API server does not answer.
func (o Object) Compare(found *fact.Object) (Change, error) {
	change := Change{Action: Deferred, Text: &Text{Name: objectText, After: o.YAML}, Record: o.Remembered()}
	switch {
	case found == nil:
		change.because(Unknown, "the API server does not answer yet")
	case found.Exists && (o.IfMissing || o.IfOwned && !found.Managed):
		return Change{Action: NoOp}, nil
	case found.Failed != "":
		change.Text.Before = found.Live
		change.because(Unknown, "could not be checked: "+found.Failed)
	case found.Refused != "" && (found.Exists || o.Addon):
		// This case excludes built-in objects that don't exist yet. Their rejection is ignored,
		// because earlier steps install API servers that accept them.
		refusal := found.Refused
		if o.Place != "" {
			refusal += " (" + o.Place + ")"
		}
		if !o.Conditional {
			return Change{}, fmt.Errorf("the API server refuses it: %s", refusal)
		}
		change.Text.Before = found.Live
		change.because(Unknown, "the API server would refuse it now: "+refusal)
	case !found.Exists:
		if change.Action = Create; o.Release != "" && !o.ByHelm {
			change.because(Drift, "deleted on the cluster")
		}
	case found.Live != found.Planned || len(found.Differences) > 0:
		change.Action, change.Text = Update, &Text{Name: objectText, Before: found.Live, After: found.Planned}
		change.Reasons = []Reason{o.whyDifferent(*found)}
		o.nameManagers(&change, found.Managers)
	default:
		change.Action, change.Text = NoOp, nil
	}
	return change, nil
}

// nameManagers adds the field managers whose values an update overwrites to its reason.
func (o Object) nameManagers(change *Change, managers []string) {
	if len(managers) == 0 {
		return
	}
	if reason := &change.Reasons[0]; reason.Cause == Drift {
		reason.Text += " by " + strings.Join(managers, ", ")
	} else {
		reason.Text += ", which overwrites the changes of " + strings.Join(managers, ", ")
	}
	if o.Place != "" && slices.ContainsFunc(managers, func(name string) bool { return !strings.HasPrefix(name, "kubectl") && name != "helm" }) {
		change.Hint = fmt.Sprintf("to leave a field to its controller, list it in the add-on: ignore_changes = { \"%s/%s\" = [\"PATH\"] }", o.Kind, o.Name)
	}
}

func (o Object) whyDifferent(found fact.Object) Reason {
	switch {
	case o.ByHelm && (found.Release != "" || found.Managed):
		return Reason{Intent, "changed by release " + o.Release}
	case o.Release != "" && !o.ByHelm, found.Applied == o.Digest():
		return Reason{Drift, "changed on the cluster"}
	case found.Applied != "", found.TakenFrom != "":
		return Reason{Intent, "changed in the inventory"}
	case found.Managed:
		return Reason{Unknown, "differs; the manifest that kinstall last applied is not recorded"}
	}
	return Reason{Missing, "exists, but was not applied by kinstall"}
}

// Remembered returns the state file entry that marks the object as owned by kinstall. For an object
// of a Helm release the entry is empty, because Helm itself tracks those objects.
func (o Object) Remembered() fact.Record {
	switch {
	case o.Release != "", o.Once:
		return fact.Record{}
	case o.SelfDeleting: // the Job deletes itself, so store the manifest's digest to remember that it has run
		return fact.Record{Digest: addonRecord, Addon: o.Owner, Content: o.Digest()}
	case o.Addon:
		return fact.Record{Digest: addonRecord, Addon: o.Owner}
	}
	return fact.Record{Digest: "applied"}
}

const addonRecord = "addon"

// ParseObjectID returns the object that an ID names, without a manifest.
func ParseObjectID(id ID) (Object, bool) {
	words := strings.Split(id.Name(), "/") // [GROUP/]VERSION/KIND/NAMESPACE/NAME
	n := len(words)
	if id.Kind() != KindObject || n < 4 {
		return Object{}, false
	}
	return Object{APIVersion: strings.Join(words[:n-3], "/"), Kind: words[n-3], Namespace: words[n-2], Name: words[n-1]}, true
}

// Group is the API group; "" for the core group.
func (o Object) Group() string {
	group, _, named := strings.Cut(o.APIVersion, "/")
	if !named {
		return ""
	}
	return group
}

// Title is the object's name in messages: "Deployment shop/web".
func (o Object) Title() string { return o.Kind + " " + strings.TrimPrefix(o.Namespace+"/"+o.Name, "/") }

// OfAddon reports whether the removed resource was a Kubernetes object or Helm release of an
// add-on.
func (o Orphan) OfAddon() bool { return o.Record.Digest == addonRecord }

// The variable holding lists the Kubernetes kinds whose deletion also deletes other objects or
// data.
var holding = []string{"Namespace", "CustomResourceDefinition", "PersistentVolume", "PersistentVolumeClaim"}

// Stays reports whether kinstall keeps the object in the cluster although its add-on no longer has
// it. That applies to Namespaces, CRDs, PersistentVolumes and their claims, because deleting them
// may also delete other users' objects or data.
func (o Orphan) Stays() bool {
	object, ok := ParseObjectID(o.Was)
	return ok && o.OfAddon() && slices.Contains(holding, object.Kind)
}

// HoldsData reports whether deleting the object can lose data that applying its manifest again
// would not bring back. Every custom resource counts, because its controller may react to the
// deletion by deleting a database.
func (o Object) HoldsData() bool {
	switch o.Kind {
	case "StatefulSet", "VolumeSnapshot", "VolumeSnapshotContent":
		return true
	case "Secret":
		return !strings.HasPrefix(o.Name, "sh.helm.release.")
	}
	return slices.Contains(holding, o.Kind) || strings.Contains(o.Group(), ".") && !strings.HasSuffix(o.Group(), ".k8s.io")
}

// DeletedFirst reports whether the object is deleted before the other objects of its add-on. A
// custom resource may have a finalizer, which only a running controller removes. Webhooks go too,
// because a broken one would refuse the deletions.
func (o Object) DeletedFirst() bool {
	group := o.Group()
	return strings.Contains(group, ".") && (!builtinGroup(group) || group == "admissionregistration.k8s.io")
}

// builtinGroup reports whether an API group with a dot is part of Kubernetes. Some groups below
// k8s.io, such as gateway.networking.k8s.io, come from CRDs.
func builtinGroup(group string) bool {
	name, ok := strings.CutSuffix(group, ".k8s.io")
	return ok && (!strings.Contains(name, ".") || name == "rbac.authorization" || strings.HasSuffix(name, ".apiserver"))
}
