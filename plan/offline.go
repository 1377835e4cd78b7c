package plan

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/expected"
	"github.com/kinstall/kinstall/plan/internal/intent"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// OfflineKeys stands in for the pki directory of an installed cluster.
type OfflineKeys = expected.Keys

// OfflineChart is a chart that was rendered without a cluster.
type OfflineChart = expected.Chart

// NewOfflineKeys returns the keys of the cluster that an inventory and its files install.
func NewOfflineKeys(inv *inventory.Inventory, files map[string][]byte, now time.Time) *OfflineKeys {
	return expected.NewKeys(inv, files, now)
}

// NoOfflineKeys returns the keys of a cluster that is not installed yet.
func NoOfflineKeys(now time.Time) *OfflineKeys { return expected.NoKeys(now) }

// Unread returns content that stands in for a secret file. It changes with the argument.
func Unread(identity []byte) []byte { return component.Unread(identity) }

// Revision is a plan that was compiled with OfflineKeys, and its charts by NAMESPACE/NAME.
type Revision struct {
	*Plan
	Charts map[string]OfflineChart
	// Settings is the result of inventory.Settings, and Files has their files by absolute path.
	Settings map[string]inventory.Setting
	Files    map[string]OfflineFile
}

// OfflineFile is a local file that a setting names.
type OfflineFile = intent.File

// edits returns the settings that differ from an earlier revision. The parts of an add-on that cause no
// step count as settings too.
func (r Revision) edits(old Revision) []intent.Edit {
	edits := intent.Compare(intent.Side{Settings: old.Settings, Files: old.Files}, intent.Side{Settings: r.Settings, Files: r.Files})
	for _, a := range r.Inventory.Addons {
		block, hide := fmt.Sprintf("addon %q", a.Name), redact.Set{}
		before, after := old.idleParts(a, hide), r.idleParts(a, hide)
		for part := range after {
			if old.Settings[block].Block && !reflect.DeepEqual(before[part], after[part]) {
				text := &resource.Text{Name: "manifest"}
				text.Before, text.After = hide.ManifestChange(before[part], after[part])
				edits = append(edits, intent.Edit{Setting: block + "." + part, Before: inventory.Present, After: inventory.Present, Text: text})
			}
		}
	}
	slices.SortStableFunc(edits, func(a, b intent.Edit) int { return strings.Compare(a.Setting, b.Setting) })
	return edits
}

// idleParts returns an add-on's hooks for an installation or removal, and its objects after a handover.
// It adds their credentials to hide.
func (r Revision) idleParts(a *inventory.Addon, hide redact.Set) map[string][]any {
	chart := r.Charts[cmp.Or(a.Namespace, "default")+"/"+a.Name]
	maps.Copy(hide, chart.Credentials)
	parts := map[string][]any{"hooks": chart.IdleHooks, "objects": nil}
	if !a.InstallOnce {
		return parts
	}
	add := func(manifest []byte) {
		var object any
		_ = json.Unmarshal(manifest, &object) // kinstall has encoded it
		hide.AddCredentials(object)
		parts["objects"] = append(parts["objects"], object)
	}
	for _, step := range r.index().ByHost[Cluster] {
		if o, ok := step.Resource.(resource.Object); ok && o.Owner == a.Name {
			add(o.Manifest)
		}
	}
	for _, o := range slices.Concat(chart.CRDs, chart.Objects) {
		add(o.Manifest)
	}
	return parts
}

// DiffFrom compares the revision with a healthy cluster that matches an earlier one. The result
// must not be applied.
func (r Revision) DiffFrom(old Revision, keys *OfflineKeys) (*Delta, error) {
	cluster, err := expected.New(old.index(), keys, old.Queries, old.Charts)
	if err != nil {
		return nil, err
	}
	cluster.Record(old.Diff(old.observe(cluster)).Items)
	d := r.diffWith(cluster)
	d.edits = r.edits(old)
	return d, nil
}

// Installation compares the revision with empty machines. The result must not be applied.
func (r Revision) Installation(keys *OfflineKeys) *Delta {
	return r.diffWith(expected.Empty(r.Inventory, keys))
}

func (r Revision) diffWith(cluster *expected.Cluster) *Delta {
	d := r.Diff(r.observe(cluster))
	cluster.Reword(d.Items, d.Observed.Cluster)
	if !slices.ContainsFunc(r.Inventory.Hosts, func(h inventory.Host) bool { return onInternet(h.Address) || onInternet(h.AddressV6) }) {
		d.Risks = slices.DeleteFunc(d.Risks, func(p Problem) bool { return p.Code == CodePublicPorts })
	}
	return d
}

// exampleNetworks are reserved for documentation (RFC 5737 and RFC 3849).
var exampleNetworks = []string{"192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "2001:db8::/32"}

func onInternet(a netip.Addr) bool {
	return inventory.IsPublic(a) && !slices.ContainsFunc(exampleNetworks, func(n string) bool { return netip.MustParsePrefix(n).Contains(a) })
}

// observe asks what provision/fleet asks a real cluster.
func (r Revision) observe(cluster *expected.Cluster) Observed {
	o := Observed{Hosts: map[string]Observation{}, Leaving: map[string]Observation{}, Cluster: fact.NewSet(fact.Host{})}
	for _, h := range r.Inventory.Hosts {
		o.Hosts[h.Name] = cluster.Ask(h, r.Queries(h.Name))
	}
	leaving := r.Departures(o)
	for _, l := range leaving {
		o.Leaving[l.Name] = cluster.Ask(inventory.Host{Name: l.Name}, nil)
	}
	queries := slices.Concat(r.Queries(Cluster), r.DepartureQueries(leaving), r.AddonQueries(o))
	o.Cluster = cluster.AskAPI(r.index(), queries, r.Charts)
	if later := r.LaterQueries(o); len(later) > 0 {
		o.Cluster = cluster.AskAPI(r.index(), append(queries, later...), r.Charts)
	}
	return o
}
