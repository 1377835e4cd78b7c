package plan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// This file enforces inventory.ChangeRules. The functions in settings_*.go read the current
// value of a setting from the hosts and the API. They need no record of an earlier
// inventory, so they work from any directory and on clusters of earlier versions.

// Disruption is a setting change that apply makes although it can cause harm.
type Disruption struct {
	Problem
	Setting string // as in inventory.ChangeRule
	Impact  inventory.Impact
	Hosts   []string // hosts on which the setting changes; empty for a cluster-wide setting
}

// settingChange is a setting whose value in the cluster differs from that in the inventory.
type settingChange struct {
	setting         string // as in inventory.ChangeRule
	host            string // Cluster for a setting of the whole cluster
	current, wanted string // "" for none
	// prepared is true if an immutable setting may change. The change is then reported as a
	// disruption. This is the case if the user has followed the rule's procedure, or if the plan
	// undoes an edit on the host.
	prepared bool
	// If set, text replaces the generated description of a disruption, or the reason for a refusal.
	text string
}

// settingsCheck holds the state that all comparisons of settings share.
type settingsCheck struct {
	*Delta
	inventory *inventory.Inventory
	// api holds the answers of the running cluster. Delta.Observed has none during a restore.
	api fact.Set
	// inUse is false until a first installation has created objects in the cluster.
	inUse bool
}

// checkSettings adds a problem for each immutable setting that changes, and removes the problems
// that only follow from that change. If no immutable setting changes, it adds the disruptions.
func (d *Delta) checkSettings(api fact.Set) {
	c := settingsCheck{Delta: d, inventory: d.Plan.Inventory, api: api}
	c.inUse = c.clusterInUse()
	changes := c.clusterName()
	if len(changes) == 0 { // with a different name, the hosts may belong to another cluster
		changes = slices.Concat(c.serviceCIDRs(), c.podCIDRs(), c.domain(), c.etcdDataDirs(), c.nodeSettings(), c.clusterDisruptions())
	}
	var refusals []Problem
	var accepted []settingChange
	rules, seen := map[string]inventory.ChangeRule{}, map[settingChange]bool{}
	for _, change := range changes {
		if seen[change] {
			continue
		}
		seen[change] = true
		if _, ok := rules[change.setting]; !ok {
			rules[change.setting] = inventory.ChangeRuleOf(change.setting)
		}
		if rule := rules[change.setting]; rule.Mutability == inventory.Immutable && !change.prepared {
			refusals = append(refusals, change.refusal(rule))
			d.Problems = slices.DeleteFunc(d.Problems, change.causes)
		} else {
			accepted = append(accepted, change)
		}
	}
	if len(refusals) > 0 {
		d.Problems = append(refusals, d.Problems...)
		return
	}
	d.Disruptions = settingDisruptions(accepted)
}

func (s settingChange) refusal(rule inventory.ChangeRule) Problem {
	owner, reason := "host", rule.Effect
	if s.host == Cluster {
		owner = "cluster"
	}
	if s.text != "" {
		reason = s.text
	}
	return Problem{Host: s.host, Summary: fmt.Sprintf("%s can't change: the %s has %s, the inventory has %s; %s", s.setting, owner, settingValue(s.current), settingValue(s.wanted), reason), Hint: rule.Remedy}
}

// causes reports whether a problem is only a consequence of the refused change.
func (s settingChange) causes(p Problem) bool {
	switch s.setting {
	case "cluster.name":
		return strings.HasPrefix(p.Summary, "belongs to the cluster")
	case "cluster.service_cidr", "cluster.service_cidr_v6":
		return strings.HasPrefix(p.Summary, string(dnsServiceID)+":") || strings.HasPrefix(p.Summary, "Service kube-dns can't get the address")
	case "cluster.pod_cidr", "cluster.pod_cidr_v6":
		return strings.HasPrefix(p.Summary, string(resource.Node{}.ID()))
	case "host.pod_subnet", "host.pod_subnet_v6":
		return strings.HasPrefix(p.Summary, string(resource.Node{Name: s.host}.ID())+":")
	case "etcd.data_dir": // the checks of etcd have looked for its data in the wrong directory
		return (p.Host == s.host || p.Host == Cluster) && strings.Contains(p.Summary, "etcd")
	}
	return false
}

// settingDisruptions describes accepted changes. Hosts with the same change share one
// disruption.
func settingDisruptions(changes []settingChange) []Disruption {
	var distinct []settingChange
	hosts := map[settingChange][]string{}
	for _, change := range changes {
		host := change.host
		change.host = ""
		if hosts[change] == nil {
			distinct = append(distinct, change)
		}
		hosts[change] = append(hosts[change], host)
	}
	var disruptions []Disruption
	for _, change := range distinct {
		rule := inventory.ChangeRuleOf(change.setting)
		place, names, text := hosts[change][0], hosts[change], change.text
		if text == "" {
			text = fmt.Sprintf("%s changes from %s to %s", change.setting, settingValue(change.current), settingValue(change.wanted))
		}
		switch {
		case place == Cluster:
			names = nil
		case len(names) > 1:
			place, text = Cluster, text+" on "+someHosts(names)
		}
		disruptions = append(disruptions, Disruption{Problem{Host: place, Summary: text + ": " + rule.Effect, Hint: rule.Remedy}, change.setting, rule.Impact, names})
	}
	return disruptions
}

func settingValue(value string) string {
	if value == "" {
		return "none"
	}
	return strconv.Quote(value)
}

// someHosts lists hosts, or the first few of many.
func someHosts(names []string) string {
	const shown = 5
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return model.Enumerate(names)
}

// settingQueries returns the queries for settings that a host's resources don't reveal.
func settingQueries(inv *inventory.Inventory, h inventory.Host) []fact.Query {
	queries := etcdDataDirQueries(inv, h)
	if h.IsNode() {
		queries = append(queries, fact.Query{Kind: fact.KindCondition, Name: checkpointsQuery, Script: checkpointPolicies})
	}
	if h.Has(inventory.RoleMaster) { // also if the plan removes the file
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: layout.AuthenticationFile, Content: true})
	}
	return queries
}

// clusterInUse reports whether an installation got far enough to create objects.
func (c settingsCheck) clusterInUse() bool {
	for _, h := range c.inventory.With(inventory.RoleMaster) {
		facts, _ := c.Observed.Learnt(h.Name)
		for id := range facts.Host.State.Resources {
			if resource.ID(id).Kind() == resource.KindObject {
				return true
			}
		}
		manifest, _ := c.found(h.Name, layout.ManifestPath(layout.APIServerPod))
		if len(facts.Host.State.Resources) == 0 && strings.Contains(manifest, "kinstall.io/inputs") {
			return true // the state file is lost, so assume the worst
		}
	}
	return false
}

// inService reports whether a unit on a host has been in real use. That is not the case for the
// units of an unfinished first installation.
func (c settingsCheck) inService(facts fact.Set, unit string) bool {
	record, known := facts.Host.State.Record(string(layout.UnitID(unit)))
	return known && (c.inUse || !record.Unproven)
}

// found returns the content of a file on a host. ok is false if the file is missing, was
// not observed, or was not fetched because it already has the planned content.
func (c settingsCheck) found(host, path string) (content string, ok bool) {
	facts, _ := c.Observed.Learnt(host)
	file, err := facts.File(path)
	return string(file.Content), err == nil && file.HasContent
}

// planned returns the content that the plan has for a file or manifest, "" for none.
func (c settingsCheck) planned(host, path string) string {
	for _, s := range c.Plan.index().ByHost[host] {
		switch r := s.Resource.(type) {
		case resource.File:
			if r.Path == path {
				return r.Content
			}
		case resource.StaticPod:
			if r.Path == path {
				return r.Manifest
			}
		}
	}
	return ""
}

// reachedHosts returns the plan's hosts that answered.
func (c settingsCheck) reachedHosts() []*inventory.Host {
	var hosts []*inventory.Host
	for i := range c.inventory.Hosts {
		if h := &c.inventory.Hosts[i]; c.Plan.index().Covers(h.Name) && c.Unreachable[h.Name] == nil {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// commandFlag returns the last value of --name=VALUE in a unit file or manifest, "" if the
// flag is not set. The value ends at a quote or a space.
func commandFlag(content, name string) string {
	value := ""
	for line := range strings.Lines(content) {
		if _, rest, ok := strings.Cut(line, "--"+name+"="); ok && !strings.HasPrefix(strings.TrimSpace(line), "#") {
			value = rest[:strings.IndexAny(rest+"\n", "\"' \n")]
		}
	}
	return value
}

// nestedValue returns the scalar at a path in a decoded configuration file, "" if there is none.
func nestedValue(config any, path ...string) string {
	for _, key := range path {
		object, _ := config.(map[string]any)
		config = object[key]
	}
	if config == nil {
		return ""
	}
	return fmt.Sprint(config)
}

// decodeYAML decodes YAML or JSON. It returns nil for an empty or invalid document.
func decodeYAML(content string) map[string]any {
	var config map[string]any
	if yaml.Unmarshal([]byte(content), &config) != nil {
		return nil
	}
	return config
}
