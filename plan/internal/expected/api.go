package expected

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// Chart is a chart that was rendered without a cluster. Its manifests have no generated values.
type Chart struct {
	fact.Release          // with the hooks of all events
	Digest, Values string // the digests of the chart and of its values
	// Upgrade renders the chart for an upgrade, instead of an installation. It is nil without a chart.
	Upgrade     func() Chart
	HooksToRun  []any // with their secrets
	IdleHooks   []any // those that no upgrade runs, without the labels that each version changes
	Credentials redact.Set
}

// api holds what the Kubernetes API and etcd store.
type api struct {
	facts   fact.Set
	objects map[component.ObjectIdentity]resource.Object
	charts  map[string]Chart
	hasPods map[string]bool // by node
}

func newAPI(p *model.Index, charts map[string]Chart) api {
	a := api{fact.NewSet(fact.Host{}), map[component.ObjectIdentity]resource.Object{}, charts, map[string]bool{}}
	for name, chart := range charts {
		for i, rendered := range slices.Concat(chart.Objects, chart.CRDs) {
			o := objectOf(rendered)
			if i < len(chart.Objects) {
				o.Release = name
			}
			a.objects[component.Identify(o, false)] = o
		}
	}
	for _, step := range p.ByHost[model.Cluster] {
		switch r := step.Resource.(type) {
		case resource.Object:
			a.objects[component.Identify(r, false)] = r
		case resource.Node:
			node := fact.Node{Exists: true, Ready: true, Kubelet: p.Inventory.Cluster.Version, Labels: r.Labels, Annotations: r.Managed(), Taints: r.Taints, PodCIDRs: r.PodCIDRs}
			if r.Schedule != resource.Active {
				node.Unschedulable, node.Cordon = true, resource.CordonForState
			}
			a.hasPods[r.Name] = r.Schedule != resource.Drained
			maps.Copy(node.Annotations, r.Annotations)
			a.facts.Put(fact.Key{Kind: fact.KindNode, Name: r.Name}, node)
		case resource.EtcdKeys:
			found := fact.Etcd{Keys: map[string]string{}}
			for _, write := range r.Writes(nil) {
				found.Keys[write.Key] = write.After
			}
			a.facts.Put(r.Queries()[0].Key(), found)
		case resource.EtcdAccess:
			found := fact.EtcdAccess{Enabled: r.Enabled, Users: map[string][]string{}, Roles: r.Roles}
			for user, role := range r.Users {
				found.Users[user] = []string{role}
			}
			a.facts.Put(r.Queries()[0].Key(), found)
		}
	}
	return a
}

func objectOf(rendered fact.ReleaseObject) resource.Object {
	o := resource.ObjectOf(rendered)
	o.Manifest, o.YAML = rendered.Manifest, rendered.YAML
	return o
}

// AskAPI answers a plan's queries to the API and to etcd. It omits health and workloads.
func (c *Cluster) AskAPI(p *model.Index, queries []fact.Query, charts map[string]Chart) fact.Set {
	facts := fact.NewSet(fact.Host{})
	if len(c.members.Members) > 0 {
		facts.Put(fact.EtcdMembersKey, c.members)
	}
	for _, o := range c.objects {
		name := o.ID().Name()
		var object struct {
			Metadata struct{ Annotations map[string]string }
		}
		_ = json.Unmarshal(o.Manifest, &object) // the API server would refuse other annotations
		facts.Put(fact.Key{Kind: fact.KindLiveObject, Name: name}, fact.LiveObject{UID: name, YAML: o.YAML, Keep: object.Metadata.Annotations["helm.sh/resource-policy"] == "keep"})
	}
	for _, step := range p.ByHost[model.Cluster] {
		if o, ok := step.Resource.(resource.Object); ok {
			facts.Put(fact.Key{Kind: fact.KindObject, Name: o.ID().Name()}, c.compare(o, nil))
		}
	}
	empty := map[fact.Kind]any{
		fact.KindNode: fact.Node{}, fact.KindEtcd: fact.Etcd{}, fact.KindEtcdAccess: fact.EtcdAccess{}, fact.KindWorkload: fact.Workload{},
		fact.KindDeprecated: fact.Deprecated{}, fact.KindAdditions: fact.Additions{},
	}
	for _, q := range queries {
		switch {
		case c.facts.Has(q.Key()):
			facts.Put(q.Key(), c.facts.Answer(q.Key()))
		case q.Kind == fact.KindRelease:
			facts.Put(q.Key(), c.release(q.Name, charts))
		case empty[q.Kind] != nil:
			facts.Put(q.Key(), empty[q.Kind])
		}
	}
	return facts
}

// compare stands in for a dry run. The credentials are those of the wanted object's chart.
func (a api) compare(wanted resource.Object, credentials redact.Set) fact.Object {
	live, exists := a.objects[component.Identify(wanted, false)]
	if !exists {
		return fact.Object{}
	}
	found := fact.Object{Exists: true, UID: live.ID().Name(), Managed: live.Release == "", Release: live.Release, Applied: live.Digest()}
	if !bytes.Equal(live.Manifest, wanted.Manifest) {
		found.Live, found.Planned, found.Differences = live.YAML, wanted.YAML, map[string]string{"": ""}
		if strings.Contains(live.YAML+wanted.YAML, redact.Sensitive) { // show which hidden values differ
			found.Live, found.Planned = union(a.charts[live.Release].Credentials, credentials).ManifestChange(decoded(live), decoded(wanted))
		}
	}
	return found
}

func decoded(o resource.Object) []any {
	var object any
	decoder := json.NewDecoder(bytes.NewReader(o.Manifest))
	decoder.UseNumber()
	_ = decoder.Decode(&object) // it was encoded as JSON
	return []any{object}
}

func union(a, b redact.Set) redact.Set {
	all := redact.Set{}
	maps.Copy(all, a)
	maps.Copy(all, b)
	return all
}

// release returns what Helm would do to make a release match the charts.
func (a api) release(name string, charts map[string]Chart) fact.Release {
	old, installed := a.charts[name]
	chart, wanted := charts[name]
	r, changed := a.compareRelease(chart, old.Objects)
	event := "none"
	switch {
	case !installed:
		r.Action, event = fact.Install, "install"
	case !wanted:
		r.Action, event, r.Hooks = fact.Uninstall, "delete", old.Hooks
	case changed || old.Digest != chart.Digest || old.Values != chart.Values:
		r, event = a.upgrade(old, chart), "upgrade"
	default:
		r.Action = ""
	}
	if installed {
		r.Revision, r.OwnRevision, r.Status, r.Installed, r.ValuesChange = 1, 1, "deployed", old.Chart, wanted && old.Values != chart.Values
	}
	r.Preview = false
	r.Hooks = slices.DeleteFunc(slices.Clone(r.Hooks), func(h fact.Hook) bool { return !strings.HasSuffix(h.Event, event) })
	for i := range r.Objects {
		o := &r.Objects[i]
		if o.Regenerated = o.Regenerated && o.Found.Exists && r.Action == fact.Upgrade; o.Regenerated {
			o.Found.Live, o.Found.Planned = strings.ReplaceAll(cmp.Or(o.Found.Live, o.YAML), redact.Generated, "(generated earlier)"), o.YAML
			o.Found.Differences, o.Regenerated = map[string]string{"": ""}, o.Kind == "Secret"
		}
	}
	return r
}

// upgrade compares the installation of one chart with an upgrade to another. The objects that an
// earlier upgrade would have created count as removed too.
func (a api) upgrade(old, chart Chart) fact.Release {
	next, before, reason := chart, Chart{}, "the chart or its values change"
	if next.HooksToRun = nil; chart.Upgrade != nil && !chart.Preview {
		if upgraded := chart.Upgrade(); upgraded.Preview && upgraded.Invalid == "" {
			reason += "; shown as an installation, because its upgrade can't be rendered without the cluster or a secret"
		} else if next = upgraded; old.Upgrade != nil {
			before = old.Upgrade()
		}
	}
	r, _ := a.compareRelease(next, slices.Concat(old.Objects, before.Objects))
	r.Action, r.Reason = fact.Upgrade, reason
	r.HooksBefore, r.HooksAfter = union(before.Credentials, next.Credentials).ManifestChange(before.HooksToRun, next.HooksToRun)
	return r
}

// compareRelease compares the objects of a release with the cluster, and lists the old ones that it lacks.
func (a api) compareRelease(chart Chart, old []fact.ReleaseObject) (_ fact.Release, changed bool) {
	r := chart.Release
	r.CRDs, r.Objects = slices.Clone(r.CRDs), slices.Clone(r.Objects)
	for i, o := range r.CRDs {
		r.CRDs[i].Found = new(a.compare(objectOf(o), chart.Credentials))
	}
	seen := map[component.ObjectIdentity]bool{}
	for i, o := range r.Objects {
		found := a.compare(objectOf(o), chart.Credentials)
		r.Objects[i].Found, seen[component.Identify(objectOf(o), false)] = &found, true
		changed = changed || !found.Exists || found.Differences != nil
	}
	for _, o := range old {
		if id := component.Identify(objectOf(o), false); !seen[id] && !r.Preview {
			r.Removed, seen[id], changed = append(r.Removed, objectOf(o).ID().Name()), true, true
		}
	}
	return r, changed
}
