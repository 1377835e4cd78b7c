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

// backupFirst adds a step that takes an etcd snapshot before an upgrade, a key rotation or a change
// of etcd's members. If no snapshot can be taken, it only adds a warning. The apply must stay
// possible, because the change may be needed to repair etcd.
//
// Call backupFirst after Delta.postpone, so that no snapshot is taken for a change that this apply
// does not make.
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
		// Wait only for the resources that the host keeps. If the host loses the etcd role, this
		// apply deletes the directory and the certificate at the end, and the snapshot must not
		// wait for that.
		if id := NewStepID(host, needed.ID()); items[id] != nil && d.Plan.index().Has(host, needed.ID()) {
			snapshot.After = model.SortedIDs(append(snapshot.After, id))
		}
	}
	if d.Observed.Facts(host).Host.State.RunByKubeadm(EtcdUnit) { // the host has no etcdctl yet
		snapshot.After = model.SortedIDs(append(snapshot.After, NewStepID(host, resource.Artifact{Name: layout.ReleaseEtcd}.ID())))
	}
	created, _ := backup.Diff(fact.Set{}) // never fails
	d.reorder(func(g *order.Graph) { g.AddSnapshot(Item{Step: snapshot, Change: &created}) })
}

// riskyChange finds a change in the delta that needs an etcd snapshot first. It returns a label for
// the snapshot's file name, and a description for messages. Both are "" if there is no such change.
// If a change takes several applies, each apply gets the same label.
func (d *Delta) riskyChange() (label, text string) {
	if d.takingOver {
		return "takeover", "the takeover"
	}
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
		case resource.AuthorityFile: // a CA file that is replaced on a host also means a rotation, possibly an interrupted one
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

// backupHost chooses the etcd host that takes the snapshot. If there is none, the first result is
// "" and the second result gives the reason. The etcd leader gets no preference, because a leader
// election would then change the choice and invalidate a saved plan.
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
	leaving := "" // an etcd member that this apply removes; used only if no other member can take the snapshot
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
