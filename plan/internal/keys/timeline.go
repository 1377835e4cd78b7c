package keys

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// This file decides which side is newer when a host, the control plane and pki/ have different keys.

func allHosts(p *model.Index) (all []*inventory.Host) {
	for i := range p.Inventory.Hosts {
		all = append(all, &p.Inventory.Hosts[i])
	}
	return all
}

// onlyWorkers returns the hosts that have a CA, if all control-plane nodes are known to be new.
func onlyWorkers(p *model.Index, observed model.Observed) (hosts []string) {
	for _, h := range allHosts(p) {
		facts, reached := observed.Learnt(h.Name)
		if h.Has(inventory.RoleMaster) && (!reached || len(facts.Host.State.Resources) > 0) {
			return nil
		}
		if len(trustedKeys(p, facts, layout.AuthorityKubernetes)) > 0 {
			hosts = append(hosts, h.Name)
		}
	}
	return hosts
}

// isMember reports whether the control plane has a record of the machine that answers for a host.
func isMember(p *model.Index, observed model.Observed, host string) bool {
	record, _ := p.ClusterRecord(observed, resource.Host{Name: host}.ID())
	return record.Host != nil && record.Host.HostKey == observed.Hosts[host].HostKey
}

// rotatedSince returns the keys that were rotated after the control plane stored its record. Either
// pki/ lists the recorded key as replaced, or a host of the cluster trusts the key in pki/.
func rotatedSince(p *model.Index, observed model.Observed, record keyset.Record) (names []string) {
	for _, name := range layout.AuthorityNames() {
		if p.PKI == nil || record.Compare(name, p.PKI.Keys[name]) != keyset.Unrelated {
			continue
		}
		local := p.PKI.Keys[name]
		witness := func(h inventory.Host) bool {
			return slices.Contains(trustedKeys(p, observed.Facts(h.Name), name), local.Signer) && isMember(p, observed, h.Name)
		}
		if slices.Contains(local.Replaced, record.Keys[name].Signer) ||
			!slices.Contains(record.Keys[name].Trusted, local.Signer) && !record.Foreign(p.PKI.Keys) && slices.ContainsFunc(p.Inventory.Hosts, witness) {
			names = append(names, name)
		}
	}
	return names
}

// Replaced returns the CAs and keys of which a host has only a version from before a rotation. Its
// services then can't work with the rest of the cluster.
func Replaced(v model.View, host string) (names []string) {
	p := v.Plan
	if p.PKI == nil {
		return nil
	}
	for _, name := range layout.AuthorityNames() {
		local, trusted := p.PKI.Keys[name], trustedKeys(p, v.Observed.Facts(host), name)
		if len(trusted) == 0 || slices.Contains(trusted, local.Signer) {
			continue
		}
		if record, _ := Record(p, v.Observed); keyset.Overlap(trusted, slices.Concat(record.Retired, local.Trusted, local.Replaced)) {
			names = append(names, name)
		}
	}
	return names
}

// unknownCA returns the name of a CA whose keys on a host don't match those that pki/ or the record knows.
func unknownCA(p *model.Index, observed model.Observed, host string, record keyset.Record, match func(trusted, known []string) bool) string {
	for _, name := range []string{layout.AuthorityKubernetes, layout.AuthorityEtcd} {
		local, trusted := p.PKI.Keys[name], trustedKeys(p, observed.Facts(host), name)
		if len(trusted) > 0 && !match(trusted, slices.Concat(local.Trusted, local.Replaced, record.Keys[name].Trusted, record.Retired)) {
			return name
		}
	}
	return ""
}

func newerHost(host, name string) *model.Problem {
	return &model.Problem{Code: "host-unknown-ca", Host: host, Summary: fmt.Sprintf("%s is a host of this cluster, but trusts a %s CA that neither pki/ nor the control plane has", host, name),
		Hint: "leave the host as it is. If the control plane went back to before a rotation, apply with the pki/ of whoever rotated the CA; see docs/guides/disaster-recovery.md#revert-a-vm-snapshot"}
}

// CheckRecovery returns a problem unless the control plane's copy is known to be at least as new as
// pki/ and the other hosts.
func CheckRecovery(p *model.Index, observed model.Observed) *model.Problem {
	inv := p.Inventory
	record, _ := storedRecord(p, observed)
	if names := rotatedSince(p, observed, record); len(names) > 0 {
		return &model.Problem{Code: "pki-newer", Host: model.Operator, Summary: fmt.Sprintf("%s is newer than the cluster's copy: the control plane went back to before the rotation of %s", inv.PKI.Dir, keyset.Describe(names[0])),
			Hint: fmt.Sprintf("keep the directory. `kinstall apply %s` brings the control plane forward", model.ShellWord(inv.Path))}
	}
	for _, name := range layout.AuthorityNames() {
		if local := p.PKI.Keys[name]; local.Digest == "" && slices.Contains(local.Replaced, record.Keys[name].Signer) {
			return &model.Problem{Code: "pki-newer", Host: model.Operator, Summary: fmt.Sprintf("the cluster's copy is from before the rotation of %s, and the new key in %s is missing or damaged", keyset.Describe(name), inv.PKI.Dir),
				Hint: "get the directory from whoever applied last, or from a backup. If the new key is lost, add -replace to use the retired key, and rotate it again"}
		}
	}
	differs := CheckPKI(p, observed)
	if differs != nil && (differs.Code == CodeForeign || differs.Code == CodeUnrelated) {
		return differs
	}
	for _, h := range inv.Hosts {
		if name := unknownCA(p, observed, h.Name, record, keyset.Subset); name != "" && isMember(p, observed, h.Name) {
			return newerHost(h.Name, name)
		}
	}
	if silent := silentWitnesses(p, observed); differs != nil && len(silent) > 0 {
		return &model.Problem{Code: "pki-unconfirmed", Host: model.Operator, Summary: "can't tell whether the control plane's keys are current, because no worker answers: " + model.FirstNames(silent),
			Hint: "make a worker reachable. If the control plane was not reverted to a VM snapshot, you can add -replace"}
	}
	if silent := unreachableMajority(p, observed); len(silent) > 0 {
		return &model.Problem{Code: "pki-unconfirmed", Host: model.Operator, Summary: "can't tell whether the copy's keys and lock file are current, because too few control-plane nodes answer; unreachable: " + model.FirstNames(silent),
			Hint: "make a majority of the control plane reachable. If the nodes that answer were not reverted to a VM snapshot, you can add -replace"}
	}
	return nil
}

// unreachableMajority returns the unreachable control-plane nodes, unless more installed ones answer. A worker
// is no substitute for them, because it has only one of the CAs.
func unreachableMajority(p *model.Index, observed model.Observed) (hosts []string) {
	installed := 0
	for _, h := range model.ControlPlane(p.Inventory) {
		if facts, reached := observed.Learnt(h.Name); !reached {
			hosts = append(hosts, h.Name)
		} else if _, _, err := resource.FoundPKICopy(facts); err == nil {
			installed++
		}
	}
	if installed > len(hosts) {
		return nil
	}
	return hosts
}

// silentWitnesses returns the installed workers, unless one of them answers.
func silentWitnesses(p *model.Index, observed model.Observed) (hosts []string) {
	for _, h := range p.Inventory.Hosts {
		if record, _ := p.ClusterRecord(observed, resource.Host{Name: h.Name}.ID()); record.Host == nil || !h.IsNode() || h.Has(inventory.RoleMaster) {
			continue
		}
		if _, reached := observed.Learnt(h.Name); reached {
			return nil
		}
		hosts = append(hosts, h.Name)
	}
	return hosts
}
