package plan

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/templates"
)

// backupFirst adds a snapshot of etcd before an upgrade, a rotation or a change of etcd's members.
// If no snapshot can be taken, the plan shows a warning and continues, because the change may be
// what repairs etcd.
//
// backupFirst runs after postpone, so that no snapshot is taken for a postponed change.
func (d *Delta) backupFirst() {
	inv := d.Plan.Inventory
	label, change := d.riskyChange()
	if label == "" || d.Plan.restores != nil || len(inv.With(inventory.RoleEtcd)) == 0 {
		return
	}
	host, why := d.backupHost()
	if host == "" {
		d.Risks = append(d.Risks, Problem{Host: Cluster, Summary: "no snapshot of etcd is taken before " + change + ": " + why,
			Hint: "make sure that you have a recent backup: `kinstall backup " + quoted(inv.Path) + "`"})
		return
	}
	backup := resource.EtcdBackup{Directory: inv.Backup.Directory, Label: label, Before: change,
		Script: string(templates.New().Render(layout.BackupScript[1:], component.BackupSettings(inv)))}
	snapshot := &Step{Host: host, Resource: backup, Block: model.BlockBackup}
	items := d.byStep()
	for _, needed := range []resource.Resource{resource.Directory{Path: backup.Directory}, resource.Certificate{Path: layout.EtcdBackupCert}} {
		// On a host that loses the etcd role, the directory and the certificate are orphans and are
		// removed last.
		if id := NewStepID(host, needed.ID()); items[id] != nil && d.Plan.index().Has(host, needed.ID()) {
			snapshot.After = model.SortedIDs(append(snapshot.After, id))
		}
	}
	created, _ := backup.Diff(fact.Set{}) // never fails
	d.reorder(func(g *order.Graph) { g.AddSnapshot(Item{Step: snapshot, Change: &created}) })
}

// riskyChange describes the change that needs a snapshot. The result label goes into the file name,
// and the result text goes into messages. Both are "" if the delta has no such change. All applies
// of one change get the same label.
func (d *Delta) riskyChange() (label, text string) {
	var upgrades, encrypts, members bool
	var rotated string
	for _, item := range d.Items {
		if !item.Change.Changes() {
			continue
		}
		updated := item.Change.Action == resource.Update
		switch r := item.Step.Resource.(type) {
		case resource.Artifact: // upgrading only a kubelet changes no stored data
			upgrades = upgrades || updated && r.Name == layout.ReleaseEtcd
		case resource.StaticPod:
			upgrades = upgrades || updated
		case resource.Authority:
			if r.Stage != "" {
				rotated = r.Name
			}
		case resource.AuthorityFile: // also detects an interrupted rotation stage
			record, _ := d.Observed.Facts(item.Step.Host).Host.State.Record(string(r.ID()))
			if written := record.Files[r.Path]; updated && written != "" && written != r.SHA256 && r.Part != resource.PartVRRPPassword && slices.Contains(AuthorityNames(), r.Authority) {
				rotated = r.Authority
			}
		case resource.EncryptionStage, resource.Rewrite, resource.EncryptionConfig:
			encrypts = len(d.keys) > 0
		case resource.EtcdLearner, resource.EtcdVoter, resource.EtcdRemoval:
			members = true
		}
	}
	if upgrades && d.Upgrade != nil {
		if first := d.Upgrade.Software[0]; first.Name == kubernetesName || first.Name == "etcd" {
			return strings.ToLower(first.Name) + "-" + first.To, "the upgrade"
		}
	}
	switch {
	case rotated != "":
		return "rotation-" + rotated, "the rotation"
	case encrypts:
		return "encryption", "the change of encryption keys"
	case members:
		return "members", "the change of etcd's members"
	}
	return "", ""
}

// backupHost chooses the member that takes the snapshot, or says why none can. It does not
// prefer the leader: a saved plan must stay valid after an election.
func (d *Delta) backupHost() (host, whyNone string) {
	inv := d.Plan.Inventory
	if !inv.Backup.Enabled {
		return "", "backups are turned off"
	}
	found, err := d.Observed.Cluster.EtcdMembers()
	if err != nil || !found.Quorum {
		return "", "etcd has no quorum"
	}
	certificate := resource.Certificate{Path: layout.EtcdBackupCert}.ID()
	leaving := "" // fallback: a member that is losing the etcd role
	for _, m := range found.Members {
		o, planned := d.Observed.Hosts[m.Name]
		switch {
		case !m.Healthy || m.Learner || !planned || o.Err != nil || lacksLog(inv, o.Facts):
		case d.Plan.index().Has(m.Name, certificate):
			return m.Name, ""
		case o.Facts.Host.State.Resources[string(certificate)] != nil:
			leaving = m.Name
		}
	}
	return leaving, "the plan includes no healthy host with the role " + inventory.RoleEtcd
}
