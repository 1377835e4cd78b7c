package model

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Observation is the observed state of one host.
type Observation struct {
	Facts fact.Set
	// Skew is how far the host's clock is ahead of the local clock, accurate to one round trip.
	Skew time.Duration
	// HostKey is the fingerprint ("SHA256:…") of the host's SSH key, or of the key in its SSH
	// certificate.
	HostKey string
	SSH     SSHLogin
	// Applied is when this workstation last changed the host's state file, by the host's clock. It is
	// zero if that is unknown.
	Applied time.Time
	// RevertedClusterID is the cluster ID in the data of a reverted etcd member. It is zero unless
	// an earlier version of kinstall, which wrote no fact.Restore, began to replace that data.
	RevertedClusterID uint64
	Err               error // why the host could not be observed; the other fields are then empty
}

// Observed is the observed state of all hosts and of the cluster's API.
type Observed struct {
	Hosts map[string]Observation
	// Elsewhere holds the state of the hosts that -limit excludes. kinstall collects from them only
	// the facts that concern the whole cluster.
	Elsewhere map[string]Observation
	// Leaving holds the hosts that are being removed (Plan.Departures), except permanently lost
	// ones.
	Leaving map[string]Observation
	// Cluster holds the API server's answers. If the queries failed, ClusterErr holds the reason.
	// If both fields are empty, no API server exists yet.
	Cluster    fact.Set
	ClusterErr error
	// Vitals is set only by `kinstall status`, by host.
	Vitals map[string]fact.Vitals
	// Checkout describes the inventory's directory. If it is empty, no revert counts as deliberate.
	Checkout fact.Checkout
}

// FailedHosts returns the sorted names of the hosts whose Vitals show a failure.
func (o Observed) FailedHosts() (hosts []string) {
	for host, v := range o.Vitals {
		if v.Failed() {
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return hosts
}

// DisturbingHosts returns the FailedHosts for which a test of the pod network would wait.
func (o Observed) DisturbingHosts() []string {
	return slices.DeleteFunc(o.FailedHosts(), func(host string) bool { return !o.Vitals[host].DisturbsServices() })
}

// SlowAPI reports whether the Vitals show a slow etcd member, a slow API server, and no fast one.
// Latency alone proves nothing, because the workstation may be far from the cluster.
func (o Observed) SlowAPI() bool {
	const fast = 250 * time.Millisecond
	var member, server bool
	for _, v := range o.Vitals {
		if v.APILatency > 0 && v.APILatency < fast {
			return false
		}
		member = member || v.SlowSync > 0 || v.EtcdSilent
		server = server || v.APILatency > 0 || v.APIErr != nil && fact.SlowEtcdExplains(v.APIErr.Error())
	}
	return member && server
}

// SlowLeader returns the host of etcd's leader if that member slows down all API servers, or "".
// A silent leader is only slow, because the other members would have replaced one that hangs.
func (o Observed) SlowLeader() string {
	found, _ := o.Cluster.EtcdMembers()
	for _, m := range found.Members {
		if v := o.Vitals[m.Name]; m.ID == found.Leader && (v.SlowSync > 0 || v.EtcdSilent) && o.SlowAPI() {
			return m.Name
		}
	}
	return ""
}

// Facts returns the facts that kinstall collected from a host. They are empty if it collected none.
func (o Observed) Facts(host string) fact.Set {
	switch host {
	case Operator:
		return fact.NewSet(fact.Host{})
	case Cluster:
		return o.Cluster
	}
	if leaving, ok := o.Leaving[host]; ok {
		return leaving.Facts
	}
	return o.Hosts[host].Facts
}

// Learnt returns the facts that kinstall collected from a host. Unlike Facts, it also finds hosts
// that -limit excludes. ok is false if kinstall did not reach the host.
func (o Observed) Learnt(host string) (facts fact.Set, ok bool) {
	observation, ok := o.Hosts[host]
	if !ok {
		observation, ok = o.Elsewhere[host]
	}
	if !ok {
		observation, ok = o.Leaving[host]
	}
	return observation.Facts, ok && observation.Err == nil
}

// FlagIn returns the value of an etcd variable in an environment file on the host. It returns "" if
// the variable is not set or the file already matches the plan.
func FlagIn(facts fact.Set, file, name string) string {
	found, err := facts.File(file)
	if err != nil || !found.HasContent { // the content is not fetched if the file matches the plan
		return ""
	}
	for line := range strings.Lines(string(found.Content)) {
		if value, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), name+"="); ok {
			return strings.Trim(value, `"`)
		}
	}
	return ""
}

// SSHLogin describes the login to a host, and the sshd restrictions that kinstall found by testing.
type SSHLogin struct {
	Address, User string
	// Closed lists the host's own addresses to which sshd refuses to forward connections.
	Closed []string
	// Sessions is the number of sessions that sshd allows per connection, and SessionsNeeded the
	// number that kinstall needs. Both are 0 if sshd allows enough.
	Sessions, SessionsNeeded int
	// Settings are the sshd settings that cause the restrictions. It is empty if they are unknown.
	Settings []SSHSetting
}

// SSHSetting is an effective sshd setting and the place where it is set.
type SSHSetting struct {
	Name, Value string
	Path        string // "" if no file sets it
	Line        int
}

// Forbids reports whether the setting blocks kinstall. The argument is the number of SSH sessions
// that kinstall needs.
func (s SSHSetting) Forbids(needed int) bool {
	value := strings.ToLower(s.Value)
	switch s.Name {
	case "AllowTcpForwarding":
		return value == "no" || value == "remote"
	case "DisableForwarding":
		return value == "yes"
	case "PermitOpen":
		return value != "any"
	case "MaxSessions":
		n, err := strconv.Atoi(value)
		return err == nil && n < needed
	}
	return false
}

// ControlPlaneRuns reports whether a control-plane node has a running kubelet and an API server of a
// known version.
func ControlPlaneRuns(o Observed, host string) bool {
	unit, err := o.Facts(host).Unit(layout.KubeletUnit)
	return err == nil && unit.Running() && APIServerVersion().Found(o, host) != ""
}

// ClusterRuns reports whether an API server is running and has ever passed its health check.
func ClusterRuns(inv *inventory.Inventory, observed Observed) bool {
	server := resource.StaticPod{Name: layout.APIServerPod, Path: layout.ManifestPath(layout.APIServerPod)}
	return slices.ContainsFunc(inv.With(inventory.RoleMaster), func(h *inventory.Host) bool {
		facts := observed.Facts(h.Name)
		return IsRunning(server, facts) && WasHealthy(server, facts)
	})
}

// Exists reports whether a file is known to exist on a host.
func Exists(facts fact.Set, path string) bool {
	found, err := facts.File(path)
	return err == nil && found.Exists
}

// LostAddress reports whether the configured address is outdated: it is neither the host's address
// in the inventory nor an address of the host's interfaces.
func LostAddress(h inventory.Host, facts fact.Set, configured string) bool {
	return configured != "" && configured != h.Address.String() && !slices.Contains(facts.Host.Addresses, configured)
}

// HasOwnCNI reports whether kinstall has installed its CNI configuration on a host.
func HasOwnCNI(facts fact.Set) bool {
	_, ok := facts.Host.State.Record(string(resource.File{Path: layout.CNIConfig}.ID()))
	return ok
}

// HasEtcd reports whether kinstall has installed etcd on a host.
func (o Observed) HasEtcd(host string) bool {
	_, installed := o.Facts(host).Host.State.Record(layout.EtcdUnit)
	return installed
}
