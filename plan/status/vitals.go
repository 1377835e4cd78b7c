package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

const (
	noLeader = "it has no leader"
	noReads  = "it runs, but serves no reads"
)

// memberTrouble describes a member that runs but serves no reads, or returns the zero value.
func (j *judge) memberTrouble(host string) trouble {
	vitals, process := j.Observed.Vitals[host], health.EtcdProcessOf(j.Observed.Facts(host))
	switch {
	case process.Frozen:
		return trouble{"a signal has stopped its process", "find out who sent the signal, and run `systemctl restart etcd`"}
	case vitals.EtcdSilent && process.Syncing:
		return trouble{"it waits for its disk (fdatasync)", "check the disk of " + j.inventory.Etcd.DataDir + " with `dmesg` and `iostat -x 1`"}
	case vitals.EtcdSilent:
		return trouble{noReads, "`journalctl -u etcd` shows its log. A defragmentation, or a firewall on port 2379, has the same effect"}
	case vitals.EtcdLeaderless:
		return trouble{noLeader, "check that it and the other members reach each other on port 2380. `journalctl -u etcd` shows its log"}
	}
	return trouble{}
}

// withFirstAid adds the advice to stop a member, if the other members are a healthy majority.
func (j *judge) withFirstAid(host, hint string) string {
	found, _ := j.Observed.Cluster.EtcdMembers()
	voters, others := 0, 0
	for _, m := range found.Members {
		if m.Learner {
			continue
		}
		voters++
		if v := j.Observed.Vitals[m.Name]; m.Name != host && m.Healthy && !v.EtcdFails() && v.SlowSync == 0 {
			others++
		}
	}
	if found.Quorum && 2*others > voters {
		hint = "if requests to the API fail, first run `systemctl stop etcd` on " + host + ": the other members keep the quorum. If it hangs, also run `systemctl kill -s KILL etcd`. Next: " + hint
	}
	if voters > 1 && host == j.Observed.SlowLeader() {
		hint = "it is etcd's leader, and a slow leader slows down all members and API servers; " + hint
	}
	return hint
}

// unstableMember reports a member that works now, but has lost its leader more often than any other.
// That is only a note unless pods lose packets too, because the fault may be over.
func (j *judge) unstableMember(found fact.EtcdMembers) {
	losses := func(m fact.EtcdMember) int { return health.EtcdProcessOf(j.Observed.Facts(m.Name)).LeaderLosses }
	for _, m := range found.Members {
		if !m.Healthy || losses(m) < 2 || slices.ContainsFunc(found.Members, func(o fact.EtcdMember) bool { return o.ID != m.ID && losses(o) >= losses(m) }) {
			continue
		}
		text := fmt.Sprintf("its etcd member lost the leader %d times in the last minute, more often than the other members", losses(m))
		lossy := slices.ContainsFunc(j.Plan.Unusable(j.Observed), func(u health.Unusable) bool { return strings.HasPrefix(u.Code, "pods-cant-reach-") })
		if !lossy && !j.Observed.Vitals[m.Name].Failed() && len(health.PartialLosses(j.inventory, j.Observed)) == 0 {
			j.doc.Notes = append(j.doc.Notes, m.Name+": "+text)
			return
		}
		j.unstable = m.Name
		j.find(Error, "etcd-member-unstable", m.Name, text, j.withFirstAid(m.Name, "`journalctl -u etcd` shows when, and `ip -s link` shows errors of the host's links"))
	}
}

// silentKubelets reports the kubelets that the API server can't reach on hosts that kinstall can.
func (j *judge) silentKubelets() {
	for _, host := range j.Observed.FailedHosts() {
		if j.Observed.Vitals[host].KubeletSilent && j.installed(host) {
			j.find(Error, "kubelet-unreachable", host, "its kubelet does not answer the API server",
				"read `journalctl -u kubelet` on "+host+", and check that the control-plane nodes reach its port 10250")
		}
	}
}

// skippedNetwork reports the tests that health.WithoutWaits has omitted.
func (j *judge) skippedNetwork() {
	if failed := j.Observed.DisturbingHosts(); len(failed) > 0 && len(j.Unreachable) < len(j.doc.Hosts) && j.inventory.Kubernetes() {
		j.find(Unknown, "pod-network-skipped", "", "did not test the pod network and cluster DNS, because the tests would wait for "+model.FirstNames(failed), "`kinstall plan "+j.file+"` tests them")
	}
}

// endpointOwner returns the host whose own address is the cluster's endpoint, or "".
func (j *judge) endpointOwner() string {
	for _, h := range j.inventory.Hosts {
		if h.Address == j.inventory.Cluster.Endpoint.Address {
			return h.Name
		}
	}
	return ""
}

// endpointDown reports an endpoint that fails although an API server is ready. The cluster remains
// usable if the nodes don't need the endpoint, and the kubeconfig has a context for that server.
func (j *judge) endpointDown(api *API) {
	severity, hint, owner := Critical, hintOf(j.failed[endpointCheck]), j.endpointOwner()
	i := slices.IndexFunc(api.Servers, func(s Server) bool { return s.Ready && s.Host != owner })
	if owner != "" && i >= 0 && len(j.inventory.With(inventory.RoleMaster)) > 1 {
		hint = fmt.Sprintf("use another context of the kubeconfig: `kubectl --context %s@%s get nodes`", j.inventory.Cluster.Name, api.Servers[i].Host)
		if j.inventory.BalancesLocally() {
			severity = Error
		}
	}
	j.find(severity, "endpoint-down", "", because("the API does not respond at "+api.Endpoint, api.Error), hint)
}
