// Package reverted recognizes a host whose disk went back in time, as after the revert of a VM
// snapshot. The evidence is stored outside that disk: in the keys that the rest of the cluster uses,
// and in the workstation's memory of its applies.
package reverted

import (
	"slices"
	"time"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The codes for a reverted host, and for a reverted majority of etcd's members.
const (
	CodeHost     = "host-reverted"
	CodeMajority = "etcd-majority-reverted"
)

// clockCorrection is how far a host's clock may step back during an apply.
const clockCorrection = 2 * time.Second

// Queries returns the query for the age of a host's state file.
func Queries() []fact.Query { return []fact.Query{{Kind: fact.KindFile, Name: fact.StatePath}} }

// Evidence says why a host must have gone back in time, or returns "".
func Evidence(v model.View, host string) string {
	if names := keys.Replaced(v, host); len(names) > 0 {
		return "it is older than pki/, because it still has " + keyset.Describe(names[0]) + " from before a rotation"
	}
	return lostApply(v.Observed.Hosts[host])
}

// clusterID returns the cluster ID in a member's data, or 0. Each restore changes it.
func clusterID(v model.View, host string) uint64 {
	data, _ := v.Observed.Facts(host).EtcdData(layout.LogDirectory(v.Plan.Inventory))
	return data.ClusterID
}

// Members returns the cluster ID in the data of each reverted etcd member.
func Members(v model.View) map[string]uint64 {
	ids := map[string]uint64{}
	for _, h := range v.Plan.Inventory.With(inventory.RoleEtcd) {
		if Evidence(v, h.Name) != "" {
			ids[h.Name] = clusterID(v, h.Name)
		}
	}
	return ids
}

// lostApply describes the apply of this workstation that a host lacks, or returns "".
func lostApply(o model.Observation) string {
	if state, _ := o.Facts.File(fact.StatePath); state.Exists && state.MTime.Add(clockCorrection).Before(o.Applied) {
		return "its disk lacks the changes of your apply of " + o.Applied.UTC().Format("2006-01-02 15:04 UTC")
	}
	return ""
}

// CheckRecovery returns a problem if each host with the newest copy of pki/ went back in time. Even
// with current keys, such a copy can have an outdated lock file.
func CheckRecovery(p *model.Index, observed model.Observed) *model.Problem {
	_, holders := keys.Record(p, observed)
	if len(holders) == 0 || slices.ContainsFunc(holders, func(host string) bool { return lostApply(observed.Hosts[host]) == "" }) {
		return nil
	}
	return &model.Problem{Code: "pki-newer", Host: model.Operator, Summary: "the cluster's copy may be outdated, because " + holders[0] + " went back in time: " + lostApply(observed.Hosts[holders[0]]),
		Hint: "keep pki/ and the lock file. `kinstall apply " + model.ShellWord(p.Inventory.Path) + "` brings the control plane forward. If they are lost, and no colleague or backup has them, add -replace"}
}

// Applied returns the new values of model.Observation.Applied after a successful apply. The zero
// time means that a host's earlier value no longer holds.
func Applied(v model.View, items []model.Item, findings []model.HealthFinding) map[string]time.Time {
	times := map[string]time.Time{}
	for _, f := range findings {
		if f.Code == CodeHost {
			times[f.Host] = time.Time{}
		}
	}
	for _, item := range items {
		o, isHost := v.Observed.Hosts[item.Step.Host]
		if isHost && slices.Contains(recordedKinds, item.Step.ID().Kind()) && item.Change.Changes() &&
			slices.ContainsFunc(item.Change.Reasons, func(r resource.Reason) bool { return r.Cause == resource.Intent }) {
			times[item.Step.Host] = o.Facts.Host.Time
		}
	}
	return times
}

// recordedKinds are the resources whose intended change always rewrites the state file.
var recordedKinds = []resource.Kind{resource.KindFile, resource.KindArtifact, resource.KindStaticPod, resource.KindAuthorityFile, resource.KindPKICopy}
