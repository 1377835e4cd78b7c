package resource

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/kinstall/kinstall/plan/fact"
)

// Release is the Helm release of an add-on, and has the add-on's name. Its objects are unknown
// until the chart is rendered for the cluster, so plan.Diff adds their steps.
type Release struct {
	Namespace, Name string
	Place           string // position of the addon block in the inventory, as FILE:LINE
	Once, IfMissing bool   // as in Object
}

// ID is "release:NAMESPACE/NAME".
func (r Release) ID() ID { return NewID(KindRelease, r.Namespace+"/"+r.Name) }

// Queries returns no queries. The query for a release includes a fingerprint from the hosts' state
// files, so plan.Plan.AddonQueries builds it after those files are read.
func (r Release) Queries() []fact.Query { return nil }

// Remembered returns the release's entry for the state file. Pass an empty fingerprint if it is not
// certain that the release is deployed.
func (r Release) Remembered(fingerprint string) fact.Record {
	if r.Once {
		return fact.Record{}
	}
	return fact.Record{Digest: addonRecord, Content: fingerprint, Addon: r.Name}
}

// LeftAlone reports whether the release is installed already, and kinstall must not change it.
func (r Release) LeftAlone(found fact.Release) bool {
	return r.IfMissing && found.Revision > 0 && found.Action != fact.Install
}

// Prefers reports whether the release has only a soft dependency on the given resource. The release
// then waits for that resource's step, but runs even if the step fails. The CRDs of other add-ons
// are soft dependencies, because the chart might not use them.
func (r Release) Prefers(before Resource) bool {
	o, ok := before.(Object)
	return ok && o.Kind == "CustomResourceDefinition" && o.Owner != r.Name
}

func (r Release) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Release(r.ID().Name())
	if err != nil && !errors.Is(err, fact.ErrNotObserved) {
		return Change{}, err
	}
	if found.Invalid != "" {
		return Change{}, fmt.Errorf("the chart can't be rendered: %s (%s)", found.Invalid, r.Place)
	}
	change := Change{Action: NoOp, Record: r.Remembered(found.Fingerprint)}
	if found.Chart != found.Installed {
		change.Fields = append(change.Fields, Field{Name: "chart", Before: found.Installed, After: found.Chart})
	}
	if found.ValuesChange {
		change.Fields = append(change.Fields, Field{Name: "values", Sensitive: true})
	}
	change.Fields = append(change.Fields, HookFields(found.Hooks)...)
	if found.Action != "" && found.HooksBefore != found.HooksAfter {
		change.Text = &Text{Name: objectText, Before: found.HooksBefore, After: found.HooksAfter}
	}
	switch {
	case err != nil, found.Preview:
		change.Action = Deferred
		change.because(Unknown, "the API server does not answer yet")
	case found.Failed != "":
		change.Action = Deferred
	case found.Action == "":
	case found.Revision == 0:
		change.Action = Create
	default:
		change.Action, change.Evidence = Update, "revision "+strconv.Itoa(found.Revision)
		switch {
		case found.Status != "deployed":
			change.because(Drift, fmt.Sprintf("revision %d has the status %s", found.Revision, found.Status))
		case found.Reason != "":
			change.because(Intent, found.Reason)
		default:
			change.because(Intent, fmt.Sprintf("the chart or values differ from revision %d", found.Revision))
		}
	}
	return change, nil
}

// ObjectOf converts an object of a Helm release to an Object that has only its API version, kind,
// namespace and name.
func ObjectOf(o fact.ReleaseObject) Object {
	return Object{APIVersion: o.APIVersion, Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}
}

// HookFields returns one Field for each Helm hook, for display in a plan.
func HookFields(hooks []fact.Hook) []Field {
	var fields []Field
	for _, h := range hooks {
		fields = append(fields, Field{Name: h.Event + " hook", After: h.Object})
	}
	return fields
}
