package restore

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// A restore replaces etcd's data and nothing else: CAs and keys always come from pki.dir. The
// checks here compare the backup with that directory and with the inventory. Encryption keys are
// checked in keys.go.

// checkBackup returns the reasons why the backup can't be restored to this cluster.
func (r Planner) checkBackup(p *model.Index) []model.Problem {
	if r.Snapshot.Contents == nil {
		return nil // backupRisks warns that the backup could not be checked
	}
	problems := r.checkBackupVersions(p)
	if r.backupSharesNoCA(p) && !r.Snapshot.AllowOtherCluster {
		problems = append(problems, model.Problem{Code: "backup-other-cluster", Host: model.Cluster, Summary: fmt.Sprintf("the backup is from another cluster: none of its CAs is in %s", p.Inventory.PKI.Dir),
			Hint: "check that the backup and the inventory belong together. If you have rotated all CAs since the backup, or want to replace this cluster's data with that of another cluster, run:\n" +
				model.RestoreCommand(p.Inventory, r.argument(), "-allow-other-cluster")})
	}
	return problems
}

func (r Planner) argument() string { return model.ShellWord(cmp.Or(r.Snapshot.Path, "BACKUP")) }

// checkBackupVersions compares the Kubernetes and etcd versions that wrote the backup with the
// versions in the inventory. The rules are the same as for an upgrade: the inventory's minor
// version must be the same as the backup's, or one higher.
func (r Planner) checkBackupVersions(p *model.Index) []model.Problem {
	inv, contents := p.Inventory, r.Snapshot.Contents
	var problems []model.Problem
	for _, s := range []struct{ name, block, backup, wanted string }{
		{upgrade.Kubernetes, "cluster", contents.KubernetesVersion, inv.Cluster.Version},
		{"etcd", "etcd", contents.EtcdVersion, inv.Etcd.Version},
	} {
		if model.AsRelease(s.backup) == "" || model.AsRelease(s.wanted) == "" {
			continue
		}
		minor := inventory.MinorOf(s.backup)
		switch distance := inventory.MinorsBetween(s.backup, s.wanted); {
		case distance < 0:
			problems = append(problems, model.Problem{Code: "backup-too-new", Host: model.Cluster, Summary: fmt.Sprintf("the backup was written by %s %s, and the inventory specifies %s, which may be unable to read it", s.name, minor, s.wanted),
				Hint: fmt.Sprintf("set `version` in the %s block to a release of %s. On new machines, run the restore again. On a running cluster, upgrade first:\nkinstall apply %s", s.block, minor, model.ShellWord(inv.Path))})
		case distance > 1:
			problems = append(problems, model.Problem{Code: "backup-too-old", Host: model.Cluster, Summary: fmt.Sprintf("the backup was written by %s %s, and the inventory specifies %s: a restore can't skip a minor version", s.name, minor, s.wanted),
				Hint: fmt.Sprintf("use a newer backup. Or set `version` in the %s block to a release of %s, put new machines into the inventory, and upgrade after this command:\n%s", s.block, minor, model.RestoreCommand(p.Inventory, r.argument()))})
		}
	}
	return problems
}

// backupSharesNoCA reports whether the backup has no CA and no service account key in common with
// the pki directory. This suggests that the backup is from another cluster, because a rotation
// replaces only one of these keys at a time. It returns false if the backup's CAs are unknown.
func (r Planner) backupSharesNoCA(p *model.Index) bool {
	contents := r.Snapshot.Contents
	if !p.Inventory.Kubernetes() { // an etcd-only cluster has a single CA, so one rotation would make its backups look foreign
		return false
	}
	if contents.ServiceAccountKey != "" && contents.ServiceAccountKey == serviceAccountKey(p) {
		return false
	}
	known := false
	for _, name := range layout.AuthorityNames() {
		before := publicKeysIn(contents.CAs[name])
		known = known || len(before) > 0
		if slices.ContainsFunc(caKeys(p, name), func(key string) bool { return slices.Contains(before, key) }) {
			return false
		}
	}
	return known
}

// backupLacksCA reports whether the current Kubernetes CA has a key that the backup does not
// contain. The restored pods would not trust certificates that this key signed.
func (r Planner) backupLacksCA(p *model.Index) bool {
	if r.Snapshot.Contents == nil {
		return false
	}
	before := publicKeysIn(r.Snapshot.Contents.CAs[layout.AuthorityKubernetes])
	return len(before) > 0 && slices.ContainsFunc(caKeys(p, layout.AuthorityKubernetes), func(key string) bool { return !slices.Contains(before, key) })
}

// caKeys returns the public keys of a CA in pki.dir. During a rotation, a CA has two keys.
func caKeys(p *model.Index, name string) []string {
	for _, s := range p.ByHost[model.Operator] {
		if a, ok := s.Resource.(resource.Authority); ok && a.Name == name {
			return publicKeysIn(a.Certificate)
		}
	}
	return nil
}

// serviceAccountKey returns the SHA-256 of the public service account key in pki.dir.
func serviceAccountKey(p *model.Index) string {
	for i := range p.Steps {
		if f, ok := p.Steps[i].Resource.(resource.AuthorityFile); ok && f.Path == layout.SaPublicFile {
			return f.SHA256
		}
	}
	return ""
}

// publicKeysIn returns the public keys of the certificates in a PEM bundle. Callers compare CAs by
// key, so that a CA with a renewed certificate still counts as the same CA.
func publicKeysIn(bundle []byte) []string {
	var keys []string
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			keys = append(keys, string(cert.RawSubjectPublicKeyInfo))
		}
	}
	return keys
}

// backupRisks warns about changes since the backup, and about checks that could not run.
func (r Planner) backupRisks(p *model.Index) []model.Problem {
	if !p.Inventory.Kubernetes() {
		return nil
	}
	contents := r.Snapshot.Contents
	if contents == nil {
		return []model.Problem{{Code: "backup-not-checked", Host: model.Cluster, Summary: "the backup's encryption keys, CAs and versions were not checked: its database has an unknown format",
			Hint: "if the cluster does not start, go back with: " + model.RestoreCommand(p.Inventory, "-undo")}}
	}
	var risks []model.Problem
	switch {
	case len(publicKeysIn(contents.CAs[layout.AuthorityKubernetes])) == 0:
		risks = append(risks, model.Problem{Code: "backup-not-checked", Host: model.Cluster, Summary: "the backup's CA was not checked: the ConfigMap kube-root-ca.crt is missing or can't be decrypted",
			Hint: "make sure that the backup is from this cluster. If you have rotated the kubernetes CA since, restart all workloads after the restore"})
	case r.backupLacksCA(p):
		risks = append(risks, model.Problem{Code: "backup-older-ca", Host: model.Cluster, Summary: "the backup does not have the current kubernetes CA: the hosts keep the current CA, and all workloads are restarted",
			Hint: "recreate pods that have no Deployment, DaemonSet or StatefulSet yourself; they can't reach the API server until then"})
	}
	if n := len(contents.InvalidTokens); n > 0 {
		const shown = 10
		names := strings.Join(contents.InvalidTokens[:min(n, shown)], ", ")
		if n > shown {
			names += fmt.Sprintf(" and %d more", n-shown)
		}
		risks = append(risks, model.Problem{Code: "backup-stale-tokens", Host: model.Cluster, Summary: "the tokens in these Secrets of the backup were signed with another service account key, and stay invalid: " + names,
			Hint: "after the restore, reissue each token and give it to its clients:\n" + `kubectl patch secret -n NAMESPACE NAME -p '{"data":{"token":null}}'`})
	} else if key := contents.ServiceAccountKey; key != "" && key != serviceAccountKey(p) {
		risks = append(risks, model.Problem{Code: "backup-older-token-key", Host: model.Cluster, Summary: "the backup does not have the current service account key: the hosts keep the current key",
			Hint: "pods get new tokens. Tokens that were signed with a retired key stay invalid"})
	}
	wanted := p.Inventory.Cluster.Version
	switch version := model.AsRelease(contents.KubernetesVersion); {
	case version == "":
		risks = append(risks, model.Problem{Code: "backup-not-checked", Host: model.Cluster, Summary: "the backup's Kubernetes version was not checked: it has no nodes and no API server pods",
			Hint: "make sure that it is not the backup of an empty cluster"})
	case inventory.MinorsBetween(version, wanted) == 1:
		risks = append(risks, model.Problem{Code: "backup-before-upgrade", Host: model.Cluster, Summary: fmt.Sprintf("the backup is from before the upgrade from Kubernetes %s: the cluster stays at %s", version, wanted),
			Hint: "changes that you made to your own objects for the upgrade are lost; repeat them after the restore"})
	}
	if slices.ContainsFunc(contents.Keys.Keys(), resource.StorageKey.KMS) {
		risks = append(risks, model.Problem{Code: "backup-not-checked", Host: model.Cluster, Summary: "kinstall can't check whether the KMS plugin can still decrypt the backup",
			Hint: "make sure that the KMS has all key versions that were in use when the backup was taken"})
	}
	return risks
}
