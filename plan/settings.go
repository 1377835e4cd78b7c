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

// This file enforces inventory.ChangeRules, which define the settings that can't change or that
// cause harm when they change. The functions in settings_*.go read the current value of each
// setting from the hosts and the API. They need no copy of the previous inventory, so they work
// from any directory and on clusters that earlier versions of kinstall installed.

// Disruption is a setting change that apply makes although it can cause harm.
type Disruption struct {
	Problem
	Setting string // the setting's name, as in inventory.ChangeRule
	Impact  inventory.Impact
	Hosts   []string // hosts on which the setting changes; empty for a cluster-wide setting
}

// settingChange is a setting whose value in the cluster differs from that in the inventory.
type settingChange struct {
	setting         string // the setting's name, as in inventory.ChangeRule
	host            string // the host on which the setting differs, or Cluster for a cluster-wide setting
	current, wanted string // the values in the cluster and in the inventory; "" if the setting is not set
	// The prepared field is true if the change is allowed although the setting is immutable. It is
	// allowed if the user has followed the documented procedure for the setting, or if the plan
	// only undoes a manual edit on the host. The change is then reported as a disruption instead of
	// a problem.
	prepared bool
	// The optional field text replaces the default message: the description of a disruption, or the
	// reason why the change is refused.
	text string
}

// settingsCheck holds the state that all comparisons of settings share.
type settingsCheck struct {
	*Delta
	inventory *inventory.Inventory
	// api holds the facts from the cluster's API and etcd. They are kept here because
	// Delta.Observed does not have them during a restore.
	api fact.Set
	// inUse is false until a first installation has created objects in the cluster.
	inUse bool
}

// checkSettings adds a problem for each immutable setting that changes. It also removes other
// problems that are only symptoms of that change. If no immutable setting changes, it sets
// Delta.Disruptions to the allowed changes that can cause harm.
func (d *Delta) checkSettings(api fact.Set) {
	c := settingsCheck{Delta: d, inventory: d.Plan.Inventory, api: api}
	c.inUse = c.clusterInUse()
	changes := c.clusterName()
	if len(changes) == 0 { // compare the other settings only if the name matches, because the hosts may otherwise belong to another cluster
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

// The method causes reports whether a problem is only a consequence of the refused change.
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
	case "etcd.data_dir":
		// The etcd checks looked for the data in the new directory, so their problems are
		// misleading.
		return (p.Host == s.host || p.Host == Cluster) && strings.Contains(p.Summary, "etcd")
	}
	return false
}

// settingDisruptions returns a Disruption for each allowed setting change. If several hosts have
// the same change, they share one Disruption.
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

// settingQueries returns the additional queries that are needed to read a host's current settings.
// The queries of the host's resources don't collect these facts.
func settingQueries(inv *inventory.Inventory, h inventory.Host) []fact.Query {
	queries := etcdDataDirQueries(inv, h)
	if h.IsNode() {
		queries = append(queries, fact.Query{Kind: fact.KindCondition, Name: checkpointsQuery, Script: checkpointPolicies})
	}
	if h.Has(inventory.RoleMaster) { // read the file even if the plan removes it, to see which identity providers are lost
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
		if facts.Host.State.Imported != nil {
			return true
		}
		manifest, _ := c.found(h.Name, layout.ManifestPath(layout.APIServerPod))
		if len(facts.Host.State.Resources) == 0 && strings.Contains(manifest, "kinstall.io/inputs") {
			return true // an API server is installed but the state file is lost, so assume that the cluster is in use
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

// The method found returns the content of a file on a host. ok is false if the file is missing, was
// not observed, or was not fetched because it already has the planned content.
func (c settingsCheck) found(host, path string) (content string, ok bool) {
	facts, _ := c.Observed.Learnt(host)
	file, err := facts.File(path)
	return string(file.Content), err == nil && file.HasContent
}

// The method planned returns the content that the plan gives to a file or static pod manifest on a
// host. It returns "" if the plan has no such file.
func (c settingsCheck) planned(host, path string) string {
	for _, s := range c.Plan.index().ByHost[host] {
		switch r := s.Resource.(type) {
		case resource.File:
			if r.Path == path {
				if r.Import != nil {
					facts, _ := c.Observed.Learnt(host)
					r = r.On(facts)
				}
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
