package upgrade

import (
	"cmp"
	"embed"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// By default, an API server stores objects so that the previous minor version can decode them. This
// file checks what that rule does not cover before a cluster returns to that version.

// additionLists holds the kinds and fields that each minor version has added, in the format of
// fact.KindAdditions. TestAdditions generates them from Kubernetes' OpenAPI documents.
//
//go:embed additions/*.txt
var additionLists embed.FS

// additions returns nil if kinstall has no list for the version.
func additions(version string) []string {
	list, err := additionLists.ReadFile("additions/" + inventory.MinorOf(version) + ".txt")
	if err != nil {
		return nil
	}
	return strings.Split(strings.TrimSpace(string(list)), "\n")
}

// Newest returns the newest version that an API server of the cluster has run, as far as the hosts
// know, if its minor version is newer than the inventory's. Otherwise it returns "".
func Newest(p *model.Index, o model.Observed) string {
	newest := p.Inventory.Cluster.Version
	for _, h := range p.ControlPlane {
		record, _ := p.ClusterRecord(o, resource.Host{Name: h.Name}.ID())
		for _, version := range []string{model.APIServerVersion().Found(o, h.Name), model.AsRelease(record.Version)} {
			if version != "" && inventory.CompareVersions(version, newest) > 0 {
				newest = version
			}
		}
	}
	if inventory.MinorsBetween(p.Inventory.Cluster.Version, newest) == 0 {
		return ""
	}
	return newest
}

const compatibilityFlag = "min-compatibility-version"

var compatibilityArgument = regexp.MustCompile(`--` + compatibilityFlag + `=([^"'\s]+)`)

// storesOnlyFor reports whether a value of compatibilityFlag, such as "kube=1.37", lets API servers
// store objects that the minor version before the given one can't decode.
func storesOnlyFor(value, version string) bool {
	return slices.ContainsFunc(strings.Split(value, ","), func(entry string) bool {
		return strings.TrimPrefix(entry, "kube=") == inventory.MinorOf(version)
	})
}

// Reversibility says whether a minor upgrade can be undone.
type Reversibility struct {
	Possible bool   `json:"possible"`
	Text     string `json:"text"` // how to undo the upgrade, or why that is not possible
}

// undoOf returns the Reversibility of an upgrade from the given version to the inventory's.
func undoOf(inv *inventory.Inventory, from string) *Reversibility {
	var why string
	minor := inventory.MinorOf(from)
	switch to := inv.Cluster.Version; {
	case additions(to) == nil:
		why = "this release of kinstall can't compare the APIs of " + minor + " and " + inventory.MinorOf(to)
	case !inventory.SupportsEtcd(from, inv.Etcd.Version):
		why = fmt.Sprintf("Kubernetes %s does not support etcd %s", minor, inv.Etcd.Version)
	case storesOnlyFor(inv.APIServer.Args[compatibilityFlag], to):
		why = "api_server.args sets " + compatibilityFlag + " to the new version"
	default:
		return &Reversibility{Possible: true, Text: fmt.Sprintf("To undo this upgrade, set version = %q again and apply.", from)}
	}
	return &Reversibility{Text: "This upgrade can't be undone without restoring a backup: " + why + "."}
}

// checkDowngrade returns the reasons why the cluster can't return to the previous minor version.
func checkDowngrade(u *Upgrade, p *model.Index, o model.Observed) []model.Problem {
	target := p.Inventory.Cluster.Version
	minor := inventory.MinorOf(target)
	refuse := func(code, hint, format string, args ...any) []model.Problem {
		return []model.Problem{{Code: code, Host: model.Cluster, Summary: fmt.Sprintf(format, args...), Hint: hint}}
	}
	restore := fmt.Sprintf("set `version = %q` in the cluster block again, or restore a backup of %s into a new cluster", u.Downgrades, minor)
	if newest := Newest(p, o); inventory.MinorsBetween(target, newest) > 1 {
		return refuse("kubernetes-downgrade", restore, "the cluster has run Kubernetes %s, whose data %s may be unable to read: a cluster can go back by only one minor version", newest, minor)
	}
	for _, h := range p.ControlPlane {
		facts, _ := o.Learnt(h.Name)
		manifest, _ := facts.File(layout.ManifestPath(layout.APIServerPod))
		if match := compatibilityArgument.FindSubmatch(manifest.Content); match != nil && storesOnlyFor(string(match[1]), u.Downgrades) {
			return refuse("kubernetes-downgrade", restore, "the API server of %s runs with %s, so %s may be unable to read its data", h.Name, match[0], minor)
		}
	}
	if !slices.ContainsFunc(p.ControlPlane, func(h *inventory.Host) bool { return p.Covers(h.Name) }) {
		return nil // only workers change, and they may be older than the API servers
	}
	var left []string
	for _, component := range model.KubernetesComponents()[1:] {
		for _, f := range p.Versions(o, component) {
			if _, reached := o.Learnt(f.Host); (!reached || !p.Covers(f.Host)) && inventory.MinorsBetween(target, f.Version) > 0 && !slices.Contains(left, f.Host) {
				left = append(left, f.Host)
			}
		}
	}
	if len(left) > 0 {
		return refuse("upgrade-limit", "include these hosts, and make them reachable", "the components of %s would be newer than the API servers", model.FirstNames(left))
	}
	switch found, err := o.Cluster.Additions(); {
	case additions(u.Downgrades) == nil:
		return refuse("downgrade-unchecked", restore, "this release of kinstall can't check whether %s can read the objects of %s", minor, inventory.MinorOf(u.Downgrades))
	case err != nil || found.Err != "":
		return refuse("downgrade-unchecked", "make the API available, or restore a backup into a new cluster", "can't check whether %s can read the cluster's objects: %s", minor, cmp.Or(found.Err, "the API does not answer"))
	}
	if objects := uses(o, false); len(objects) > 0 {
		return refuse("downgrade-unreadable", "save these objects with `kubectl get -o yaml`, and delete them", "Kubernetes %s has no API for %s", minor, model.FirstNames(objects))
	}
	return nil
}

// uses returns the objects that use a new field, or those of a new kind.
func uses(o model.Observed, fields bool) []string {
	found, _ := o.Cluster.Additions() // empty unless the plan is a downgrade
	var objects []string
	for _, use := range found.Uses {
		switch {
		case fields && use.Field != "":
			objects = append(objects, use.Object+" ("+use.Field+")")
		case !fields && use.Field == "":
			objects = append(objects, use.Object)
		}
	}
	return objects
}

// DroppedFields reports the fields that a downgrade loses.
func DroppedFields(p *model.Index, o model.Observed) []model.DestructiveChange {
	objects := uses(o, true)
	if len(objects) == 0 {
		return nil
	}
	return []model.DestructiveChange{{Code: "downgrade-drops-fields", Impact: inventory.ImpactDataLoss,
		Summary: fmt.Sprintf("Kubernetes %s ignores these fields, and drops them with the next write: %s", inventory.MinorOf(p.Inventory.Cluster.Version), strings.Join(objects, ", ")),
		Hint:    "check that the objects work without these fields"}}
}

// downgradeQueries returns the query for the objects that the previous minor version lacks.
func downgradeQueries(u *Upgrade) []fact.Query {
	if list := additions(u.Downgrades); list != nil {
		return []fact.Query{{Kind: fact.KindAdditions, Args: list}}
	}
	return nil
}
