// Package keys compares the local pki directory with the cluster, and plans the changes of the keys
// that encrypt etcd's data.
package keys

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// TrustFiles maps each CA to the file on the hosts that holds the CA's trusted certificates. For
// the service account signing key, the file holds the trusted public keys.
var TrustFiles = map[string]string{
	layout.AuthorityKubernetes: layout.CAFile, layout.AuthorityEtcd: layout.EtcdCAFile, layout.AuthorityFrontProxy: layout.FrontProxyCAFile, layout.AuthorityServiceAccount: layout.SaPublicFile,
}

// trustedKeys returns the public keys of the named CA that a host trusts. It returns nil if
// kinstall has not installed the CA's file on the host. It also returns nil if someone edited the
// file, because the apply will overwrite that edit.
func trustedKeys(p *model.Index, facts fact.Set, name string) []string {
	path, state := TrustFiles[name], facts.Host.State
	if name == layout.AuthorityKubernetes && !facts.Has(fact.Key{Kind: fact.KindFile, Name: path}) {
		path = layout.HAProxyCAFile // the host is not a node, but may be a load balancer
	}
	file, err := facts.File(path)
	record, recorded := state.Record(string(resource.AuthorityFile{Path: path}.ID()))
	switch {
	case err != nil, !file.Exists, state.Cluster != p.Inventory.Cluster.Name, recorded && record.Files[path] != file.SHA256:
		return nil
	case !file.HasContent: // the probe sends no content for a file that matches the plan
		return p.PKI.Keys[name].Trusted
	}
	return keyset.Trusted(file.Content)
}

// trustedByHosts returns the result of trustedKeys for each host that has any keys.
func trustedByHosts(p *model.Index, observed model.Observed, hosts []*inventory.Host, name string) [][]string {
	var all [][]string
	for _, h := range hosts {
		if facts, ok := observed.Learnt(h.Name); ok {
			if trusted := trustedKeys(p, facts, name); len(trusted) > 0 {
				all = append(all, trusted)
			}
		}
	}
	return all
}

// Record returns the newest record of the cluster's key fingerprints that a control-plane node
// stores, or a zero record if there is none. Each control-plane node stores this record with its
// encrypted copy of the pki directory. The second result lists the nodes whose copy is the newest
// and can be decrypted.
func Record(p *model.Index, observed model.Observed) (keyset.Record, []string) {
	record, hosts := storedRecord(p, observed)
	for _, name := range rotatedSince(p, observed, record) {
		record = record.Advance(name, p.PKI.Keys[name])
	}
	return record, hosts
}

func storedRecord(p *model.Index, observed model.Observed) (record keyset.Record, hosts []string) {
	var records []keyset.Record
	var holders []string // the host of each record, or "" if that host lacks the key to decrypt its copy
	controlPlane := model.ControlPlane(p.Inventory)
	for _, h := range controlPlane {
		facts, ok := observed.Learnt(h.Name)
		if owner := facts.Host.State.Cluster; !ok || owner != "" && owner != p.Inventory.Cluster.Name {
			continue
		}
		if header, decryptable, err := resource.FoundPKICopy(facts); err == nil {
			records, holders = append(records, header.Record), append(holders, "")
			if decryptable {
				holders[len(holders)-1] = h.Name
			}
		}
	}
	latest := keyset.Latest(records)
	if latest < 0 {
		return keyset.Record{}, nil
	}
	record = records[latest]
	for i, host := range holders {
		if host != "" && records[i].Equal(record) {
			hosts = append(hosts, host)
		}
	}
	for _, name := range layout.AuthorityNames() {
		// If the record knows none of the hosts' keys, the record is outdated: an earlier
		// version of kinstall has rotated the key without updating the record. Use the keys in the
		// hosts' files instead.
		inUse := slices.Concat(trustedByHosts(p, observed, controlPlane, name)...)
		if key, ok := record.Keys[name]; ok && len(inUse) > 0 && !keyset.Overlap(inUse, slices.Concat(key.Trusted, record.Retired)) {
			record = record.Retire(name, inUse)
		}
	}
	return record, hosts
}

// CheckPKI compares the local pki directory with the cluster. It returns a problem if the directory
// is missing, outdated or from another cluster. The caller must then stop planning: with such a
// directory, kinstall can't authenticate to the cluster, and would plan to replace the cluster's
// keys.
func CheckPKI(p *model.Index, observed model.Observed) *model.Problem {
	if p.PKI == nil {
		return nil
	}
	record, holders := Record(p, observed)
	relations := map[string]keyset.Relation{}
	for name := range record.Keys {
		if relation := record.Compare(name, p.PKI.Keys[name]); !relation.Usable() {
			relations[name] = relation
		}
	}
	recoverable := len(holders) > 0
	known := keyset.Record{Keys: maps.Clone(record.Keys), Retired: record.Retired}
	for _, name := range layout.AuthorityNames() {
		if _, recorded := record.Keys[name]; recorded {
			continue
		}
		if relation, inUse := compareWithHosts(p, observed, record, name); len(inUse) > 0 {
			if known.Keys == nil {
				known.Keys = keyset.Set{}
			}
			known.Keys[name] = keyset.Key{Signer: inUse[0], Trusted: inUse}
			if !relation.Usable() {
				relations[name], recoverable = relation, false
			}
		}
	}
	if len(relations) == 0 {
		return nil
	}
	problem := pkiProblem(p, relations, known.Foreign(p.PKI.Keys), recoverable)
	if hosts := onlyWorkers(p, observed); len(hosts) > 0 && (problem.Code == CodeForeign || len(p.PKI.Keys) == 0) {
		problem.Hint += ".\nNo control-plane node is installed. If you have lost the control plane, leave the other hosts as they are, and run `kinstall restore` with a backup.\n" + model.CleanupHint(p.Inventory, strings.Join(hosts, ","), p.Inventory.Cluster.Name)
	}
	return problem
}

// compareWithHosts compares a local CA or signing key with the keys that the hosts trust. It is
// used if the control-plane nodes have no fingerprint record for that CA or key. The second result
// lists the keys that the hosts trust.
func compareWithHosts(p *model.Index, observed model.Observed, record keyset.Record, name string) (keyset.Relation, []string) {
	byHost := trustedByHosts(p, observed, model.ControlPlane(p.Inventory), name)
	if len(byHost) == 0 { // the control plane is new or down
		byHost = trustedByHosts(p, observed, allHosts(p), name)
	}
	local, inUse := p.PKI.Keys[name], slices.Concat(byHost...)
	// The local CA matches a host only if it includes every key that the host trusts. If a key is
	// missing locally, the local CA may be from before a rotation, and without a record kinstall
	// can't rule that out.
	fits := func(trusted []string) bool {
		return slices.Contains(trusted, local.Signer) && keyset.Subset(trusted, local.Trusted)
	}
	switch {
	case local.Digest == "":
		return keyset.Missing, inUse
	case slices.ContainsFunc(byHost, fits):
		return keyset.Current, inUse
	case keyset.Overlap(local.Trusted, inUse), keyset.Overlap(local.Trusted, record.Retired):
		return keyset.Older, inUse
	}
	return keyset.Unrelated, inUse
}

func pkiProblem(p *model.Index, relations map[string]keyset.Relation, foreign, recoverable bool) *model.Problem {
	inv := p.Inventory
	hint := fmt.Sprintf("`kinstall recover %s` updates it from the copy on the control-plane nodes. It changes no host and deletes no key", model.ShellWord(inv.Path))
	if !recoverable {
		hint = "no reachable control-plane node has a current copy of it: an earlier version of kinstall applied last, or the nodes are new.\n" +
			"Get the directory from whoever applied last, or from a backup: `kinstall restore -unpack DIR BACKUP`"
	}
	if len(p.PKI.Keys) == 0 {
		return &model.Problem{Code: "pki-missing", Host: model.Operator, Summary: fmt.Sprintf("%s is missing or empty, but the cluster %q is already installed", inv.PKI.Dir, inv.Cluster.Name), Hint: hint}
	}
	var differences []string
	for _, name := range slices.Sorted(maps.Keys(relations)) {
		differences = append(differences, keyset.Describe(name)+map[keyset.Relation]string{
			keyset.Missing: " is missing or incomplete", keyset.Older: " has been rotated or renewed since", keyset.Unrelated: " is not the one that the cluster uses",
		}[relations[name]])
	}
	if !foreign && !slices.Contains(slices.Collect(maps.Values(relations)), keyset.Unrelated) {
		return &model.Problem{Code: "pki-outdated", Host: model.Operator, Summary: fmt.Sprintf("%s is older than the cluster's: %s", inv.PKI.Dir, strings.Join(differences, "; ")), Hint: hint}
	}
	if recoverable {
		hint = fmt.Sprintf("`kinstall recover %s -replace` takes the cluster's keys, and moves yours aside. If you have reverted the control plane, these may be retired keys: rotate them again", model.ShellWord(inv.Path))
	}
	hint = "check the hosts' addresses and pki.dir in the inventory. If they are right:\n" + hint
	if foreign {
		return &model.Problem{Code: CodeForeign, Host: model.Operator, Summary: fmt.Sprintf("%s belongs to another cluster: the hosts of %q use different CAs", inv.PKI.Dir, inv.Cluster.Name), Hint: hint}
	}
	return &model.Problem{Code: CodeUnrelated, Host: model.Operator, Summary: fmt.Sprintf("%s and the cluster have unrelated keys, and kinstall can't tell which are right: %s", inv.PKI.Dir, strings.Join(differences, "; ")), Hint: hint}
}

// The codes of a pki directory that is neither older nor newer than the cluster's.
const (
	CodeForeign   = "pki-other-cluster"
	CodeUnrelated = "pki-unrelated"
)

// CheckInUse reports hosts that belong to another cluster with the same name. It also reports
// an inventory that selects a retired encryption key. Call it only after CheckPKI has confirmed
// that the pki directory matches the cluster.
func CheckInUse(p *model.Index, observed model.Observed, record keyset.Record) []model.Problem {
	var problems []model.Problem
	for _, host := range p.Hosts() {
		switch name := unknownCA(p, observed, host, record, keyset.Overlap); {
		case name == "":
		case isMember(p, observed, host):
			problems = append(problems, *newerHost(host, name))
		default:
			problems = append(problems, model.Problem{Code: "host-other-ca", Host: host, Summary: fmt.Sprintf("belongs to another cluster that is also called %q: it trusts a different %s CA", p.Inventory.Cluster.Name, name),
				Hint: "check its address, and that neither pki/ nor the control plane is from before a rotation. " + model.CleanupHint(p.Inventory, host, p.Inventory.Cluster.Name)})
		}
	}
	return append(problems, checkRetiredEncryptionKey(p, observed, record)...)
}

// checkRetiredEncryptionKey reports a problem if the inventory selects an encryption key that the
// cluster has already replaced with a newer key. The old key must not be used again, because it may
// have been compromised.
func checkRetiredEncryptionKey(p *model.Index, observed model.Observed, record keyset.Record) []model.Problem {
	wanted, selected := p.PKI.EncryptionKey, record.Encryption
	if at := slices.Index(selected, wanted); at < 0 || at == len(selected)-1 {
		return nil
	}
	holders, _ := Holders(p, observed)
	for _, h := range holders {
		for name := range h.Ring {
			if h.Ring.Of(name)[0].Name == wanted {
				return nil // the key is still in use: the rotation is not finished, and may be undone
			}
		}
	}
	latest := selected[len(selected)-1]
	return []model.Problem{{Code: "encryption-key-retired", Host: model.Cluster, Summary: fmt.Sprintf("encryption.key is %q, a retired key: the cluster has replaced it with %q", wanted, latest),
		Hint: fmt.Sprintf("this inventory is probably outdated: update it, or set key = %q. To rotate again, choose a name that was never used", latest)}}
}

// PKIQueries returns the queries that CheckPKI needs from a control-plane node.
func PKIQueries() []fact.Query {
	queries := resource.PKICopy{}.Queries()
	for _, name := range layout.AuthorityNames() {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: TrustFiles[name], Content: true})
	}
	return queries
}

// ElsewhereQueries returns PKIQueries for a control-plane node or an etcd member that -limit
// excludes, and nil for any other host.
func ElsewhereQueries(p *model.Index, h inventory.Host) []fact.Query {
	if listed, ok := p.Inventory.Host(h.Name); p.PKI == nil || !ok || !listed.Has(inventory.RoleMaster) && !listed.Has(inventory.RoleEtcd) {
		return nil
	}
	return PKIQueries()
}
