package resource

import (
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// StaticPod is a manifest the kubelet runs from its manifest directory. The
// pod is restarted by a changed manifest, so the digests of its inputs stand
// in it as an annotation; while one of them can't be known (a certificate
// still to be issued) the plan says so.
type StaticPod struct {
	Name string
	// Node is the name of the node the kubelet runs it on; "" where the manifest
	// alone is looked at.
	Node string
	Path string
	// Manifest is the pod as YAML, with the line Placeholder where the
	// annotation belongs.
	Manifest string
	Inputs   []Input
	// WithKubelet replaces the pod by restarting the kubelet. A kubelet that has not reached
	// an API server since it started never removes a static pod, and so can't replace it.
	WithKubelet bool
}

// Placeholder stands in a static pod's manifest for the digest of its inputs.
const Placeholder = "@INPUTS@"

// unknownDigest is shown while the digest of the inputs can't be known.
const unknownDigest = "(known after apply)"

func (p StaticPod) ID() ID { return NewID(KindStaticPod, p.Path) }

// Own is the manifest's ownership: readable by root only, as kubeadm has it.
func (p StaticPod) Own() Ownership { return Ownership{Mode: 0o600, Owner: "root", Group: "root"} }

func (p StaticPod) Queries() []fact.Query {
	queries := []fact.Query{{Kind: fact.KindFile, Name: p.Path, Content: true}}
	if p.Node != "" {
		queries = append(queries, Process{Host: p.Node, Pod: p.Name}.Query())
	}
	for _, input := range p.Inputs {
		queries = append(queries, input.Queries()...)
	}
	return queries
}

// Render returns the manifest with its inputs' digest, as far as it is known.
func (p StaticPod) Render(facts fact.Set) (manifest string, known bool) {
	digests, unknown := inputDigests(p.Inputs, facts)
	if len(unknown) > 0 {
		return strings.ReplaceAll(p.Manifest, Placeholder, unknownDigest), false
	}
	return strings.ReplaceAll(p.Manifest, Placeholder, combineDigests(digests)), true
}

func (p StaticPod) Diff(facts fact.Set) (Change, error) {
	want, known := p.Render(facts)
	change, err := diffContent(facts, p.ID(), p.Path, want, SHA256([]byte(want)), p.Own(), false)
	if err != nil {
		return Change{}, err
	}
	if !known {
		_, unknown := inputDigests(p.Inputs, facts)
		change.Record = fact.Record{}
		if change.Action == Update && len(change.Reasons) > 0 {
			change.Reasons = []Reason{{Follows, "restart: " + describeInputs(unknown)}}
		}
	}
	if change.Action != NoOp || p.Node == "" {
		return change, nil
	}
	pod, err := facts.Pod(p.Name)
	if err != nil {
		return Change{}, err
	}
	record, recorded := recorded(facts, p.ID())
	switch trouble := pod.Trouble(); {
	case trouble != "":
		change.Action = Verify
		change.because(Drift, trouble)
		change.troubled(trouble, pod.Log)
	case recorded && (record.Unproven || record.Files[p.Path] != SHA256([]byte(want))):
		change.unproven()
	}
	return change, nil
}

// unproven says that what is there as wanted was put there by a run that ended
// before it was seen to work.
func (c *Change) unproven() {
	c.Action = Verify
	c.because(Unknown, "started by an apply that ended before it was seen to work")
}

// RenderWith returns the manifest for digests known after all: those in force
// when it is written.
func (p StaticPod) RenderWith(digests map[string]string) string {
	return strings.ReplaceAll(p.Manifest, Placeholder, combineDigests(digests))
}
