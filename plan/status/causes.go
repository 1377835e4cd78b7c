package status

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
)

// A layer is a part of the cluster, named by the codes of its findings.
type layer struct {
	codes string
	needs []*layer
	// on reports whether a finding of this layer depends on a host.
	on func(j *judge, f Finding, host string) bool
}

var (
	machineLayer  = &layer{codes: "host-unreachable etcd-disk-slow"}
	memberLayer   = &layer{"etcd-member-down etcd-member-unstable", []*layer{machineLayer}, ownHost}
	quorumLayer   = &layer{"etcd-no-quorum etcd-down etcd-unknown etcd-history-unknown", []*layer{memberLayer}, hostsWith(inventory.RoleEtcd)}
	serverLayer   = &layer{"api-server-not-ready api-server-unknown", []*layer{quorumLayer}, ownHost}
	apiLayer      = &layer{"api-down api-unknown", []*layer{serverLayer}, hostsWith(inventory.RoleMaster)}
	endpointLayer = &layer{"endpoint-down endpoint-unknown", []*layer{apiLayer}, endpointHost}
	leaderLayer   = &layer{"", []*layer{serverLayer}, ownHost} // see layerOf
	daemonLayer   = &layer{codes: "daemon-hangs"}
	kubeletLayer  = &layer{"kubelet-unreachable", []*layer{daemonLayer, apiLayer}, ownHost}
	nodeLayer     = &layer{"node-unhealthy", []*layer{kubeletLayer}, silentNode}
	networkLayer  = &layer{"pod-network-skipped pods-cant-reach-pods pods-cant-reach-api pods-cant-reach-dns firewall-blocks-hosts", []*layer{kubeletLayer}, failedHost}

	layers = []*layer{machineLayer, memberLayer, quorumLayer, serverLayer, apiLayer, endpointLayer, daemonLayer, kubeletLayer, nodeLayer, networkLayer}
)

func ownHost(_ *judge, f Finding, host string) bool { return slices.Equal(f.Hosts, []string{host}) }

func hostsWith(role string) func(*judge, Finding, string) bool {
	return func(j *judge, _ Finding, host string) bool {
		h, _ := j.inventory.Host(host)
		return h.Has(role)
	}
}

func endpointHost(j *judge, _ Finding, host string) bool { return host == j.endpointOwner() }

func failedHost(j *judge, _ Finding, host string) bool {
	return j.Observed.Vitals[host].Failed() || host == j.unstable
}

// silentNode excludes a node that reports its own trouble, such as a full disk.
func silentNode(j *judge, f Finding, host string) bool {
	return ownHost(j, f, host) && strings.Contains(f.Text, "stopped posting") && failedHost(j, f, host)
}

func (l *layer) dependsOn(other *layer) bool {
	return l != nil && slices.ContainsFunc(l.needs, func(n *layer) bool { return n == other || n.dependsOn(other) })
}

func (j *judge) layerOf(f Finding) *layer {
	if f.Code == "etcd-member-down" && strings.HasSuffix(f.Text, noLeader) && j.doc.Etcd.Leader == "" {
		return serverLayer // such a member needs the quorum, as an API server does
	}
	if f.Code == "component-down" && (strings.HasPrefix(f.Text, layout.ControllerPod) || strings.HasPrefix(f.Text, layout.SchedulerPod)) {
		return leaderLayer // a leader exits without its host's API server
	}
	for _, l := range layers {
		if slices.Contains(strings.Fields(l.codes), f.Code) {
			return l
		}
	}
	return nil
}

// explains is the rule about causes: a finding follows from a failure in a layer that it needs, on a
// host that it needs. A cause is at least as severe, so that it never hides a worse finding.
func (j *judge) explains(cause, f Finding) bool {
	l := j.layerOf(f)
	return (cause.Severity == Critical || cause.Severity == Error) && bySeverity(cause, f) <= 0 && l.dependsOn(j.layerOf(cause)) &&
		(len(cause.Hosts) == 0 || slices.ContainsFunc(cause.Hosts, func(host string) bool { return l.on(j, f, host) }))
}

func bySeverity(a, b Finding) int {
	return cmp.Compare(slices.Index(severities, a.Severity), slices.Index(severities, b.Severity))
}

// aboutSlowLeader reports whether a finding names the member that slows down all others.
func (j *judge) aboutSlowLeader(f Finding) bool {
	return (f.Code == "etcd-disk-slow" || f.Code == "etcd-member-down") && f.Severity != Warning && ownHost(j, f, j.Observed.SlowLeader())
}

// followsSlowLeader reports whether a slow leader explains a finding, on any host.
func followsSlowLeader(f Finding) bool {
	switch f.Code {
	case "api-down", "api-unknown", "pod-network-skipped":
		return true
	case "api-server-not-ready", "api-server-unknown", "endpoint-down", "balancer-fails":
		return fact.SlowEtcdExplains(f.Text)
	}
	return f.Code == "etcd-member-down" && strings.HasSuffix(f.Text, noReads)
}

// raiseSlowLeader moves the finding about a slow leader to the front, with the severity of its worst
// consequence.
func (j *judge) raiseSlowLeader() {
	all := j.doc.Findings
	if at := slices.IndexFunc(all, j.aboutSlowLeader); at >= 0 {
		leader := all[at]
		if slices.ContainsFunc(all, func(f Finding) bool { return f.Severity == Critical && followsSlowLeader(f) }) {
			leader.Severity = Critical
		}
		copy(all[1:], all[:at])
		all[0] = leader
	}
}

// linkCauses sorts the findings, and links each consequence to its root cause. New adds the
// findings layer by layer, so a cause precedes its consequences.
func (j *judge) linkCauses() {
	j.raiseSlowLeader()
	all := j.doc.Findings
	slices.SortStableFunc(all, bySeverity)
	leader := slices.IndexFunc(all, j.aboutSlowLeader)
	for i, f := range all {
		if leader >= 0 && i > leader && followsSlowLeader(f) {
			all[i].CausedBy, all[i].Hint = &leader, "" // the hint would blame a healthy component
			continue
		}
		if j.layerOf(f) == nil {
			continue
		}
		if at := slices.IndexFunc(all[:i], func(cause Finding) bool { return j.explains(cause, f) }); at >= 0 {
			all[i].CausedBy = cmp.Or(all[at].CausedBy, &at)
			if j.layerOf(f) == networkLayer && f.Severity != Unknown {
				all[i].Hint = "" // it assumes that all nodes work
			}
		}
	}
}
