package resource

import (
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
)

// StaticPod is a manifest in the kubelet's manifest directory. The pod must restart when one of its
// inputs, such as a certificate, changes. But the kubelet restarts a pod only when its manifest
// changes, so the manifest has an annotation with the digest of all inputs. If an input does not
// exist yet, the plan shows the digest as unknown.
type StaticPod struct {
	Name string
	// Node is the name of the node that runs the pod. If it is "", Diff checks only the manifest
	// and not the running pod.
	Node string
	Path string
	// Manifest is the pod as YAML. It contains the constant Placeholder where the digest of the
	// inputs will be inserted.
	Manifest string
	Inputs   []Input
	// Elsewhere holds variants of the manifest, by family of Linux distributions. A host of a
	// listed family gets the variant instead of the default manifest.
	Elsewhere map[string]string
	// WithKubelet is true if the kubelet must be restarted to replace the pod. That is the case if
	// the kubelet has not reached an API server since it started, because such a kubelet never
	// removes the old pod.
	WithKubelet bool
}

// Placeholder marks the position of the inputs' digest in a static pod's manifest.
const Placeholder = "@INPUTS@"

// unknownDigest is shown while the digest of the inputs can't be known.
const unknownDigest = "(known after apply)"

func (p StaticPod) ID() ID { return NewID(KindStaticPod, p.Path) }

// Own returns the manifest's ownership: readable only by root, as with kubeadm.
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

// On returns the variant of the pod for the host's distribution.
func (p StaticPod) On(facts fact.Set) StaticPod {
	if release, ok := distribution.Of(&facts.Host); ok {
		if other, ok := p.Elsewhere[release.Family.Name]; ok {
			p.Manifest = other
		}
	}
	return p
}

// Render returns the manifest with the digest of its inputs. The second result is false if an
// input's digest is not known yet.
func (p StaticPod) Render(facts fact.Set) (manifest string, known bool) {
	p = p.On(facts)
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

// The method unproven changes the action to Verify, so that only the health check runs. It is for a
// service that is up to date, but was started by an apply that ended before the health check
// passed.
func (c *Change) unproven() {
	c.Action = Verify
	c.because(Unknown, "started by an apply that ended before the health check passed")
}

// RenderWith returns the manifest for the given input digests. Apply calls it when all digests are
// known.
func (p StaticPod) RenderWith(digests map[string]string) string {
	return strings.ReplaceAll(p.Manifest, Placeholder, combineDigests(digests))
}

// Restarts reports whether a change of the resource with this ID restarts or reloads a service. A new
// manifest restarts a static pod.
func (c Change) Restarts(id ID) bool {
	return c.Action == Restart || c.Action == Reload || id.Kind() == KindStaticPod && c.Action == Update && c.Text != nil
}
