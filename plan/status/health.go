package status

import (
	"errors"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

// health adds the plan's health findings, and reports an API that could not be queried.
func (j *judge) health() {
	for _, f := range j.Health {
		severity := Error
		if f.Unknown {
			severity = Unknown
		}
		j.find(severity, f.Code, f.Host, f.Summary, f.Hint)
	}
	if err := j.Observed.ClusterErr; err != nil {
		j.find(Unknown, "api-unknown", "", "could not check the nodes and the objects of the cluster: "+err.Error(), hintOf(err))
	}
	if found, err := j.Observed.Cluster.Health(); err == nil && len(found.Denials) > 0 {
		j.doc.Notes = append(j.doc.Notes, "admission denied the test pod (a dry run), so later admission checks were not tested: "+found.Denials[0])
	}
}

// etcdUnknown reports whether etcd's health is unknown: kinstall could not query etcd, but has no
// evidence that etcd is down. In that case it adds an etcd section without members to the document.
func (j *judge) etcdUnknown() bool {
	members := j.inventory.With(inventory.RoleEtcd)
	if _, err := j.Observed.Cluster.EtcdMembers(); err == nil || len(members) == 0 || j.EtcdStopped() {
		return false
	}
	if j.Observed.Cluster.EtcdError() == "" {
		// Add a finding only if the etcd query returned no error. j.health reports such errors.
		if !slices.ContainsFunc(members, func(h *inventory.Host) bool { return j.Unreachable[h.Name] != nil }) {
			return false
		}
		j.find(Unknown, "etcd-unknown", "", "could not check etcd: no running member is on a host that can be reached", "")
	}
	j.doc.Etcd = &Etcd{Members: []Member{}, Quota: plan.EtcdQuota(j.inventory), Alarms: []string{}}
	return true
}

// memberUnknown reports whether a host's etcd member could not be checked because the host's sshd
// forbids port forwarding. In that case it also adds a finding.
func (j *judge) memberUnknown(host string) bool {
	closed := j.Observed.Hosts[host].SSH.Closed
	if len(closed) > 0 {
		j.find(Unknown, "ssh-forwarding", host, "could not check its etcd member: sshd does not forward connections to "+strings.Join(closed, ", "),
			"`kinstall plan "+j.inventory.Path+"` shows the setting to change")
	}
	return len(closed) > 0
}

// isUnknown reports whether err means that a check could not run, rather than that the check
// failed.
func isUnknown(err error) bool { return errors.As(err, new(*fact.UnknownError)) }
