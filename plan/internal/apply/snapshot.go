package apply

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/templates"
)

// Snapshot describes the etcd snapshot that is taken before a risky change.
type Snapshot struct {
	Label  string        // part of the file name; the same for each apply of a change that takes several
	Before string        // describes the change in messages
	Needs  []resource.ID // resources that the host needs first, besides the directory and the certificate
	// Foreign is true if another installer has configured etcd, so that it may not listen on loopback.
	Foreign bool
}

// snapshotFirst adds the step that takes a snapshot. If no snapshot can be taken, it only adds a
// warning. The apply must stay possible, because the change may be needed to repair etcd.
func (d *Delta) snapshotFirst(s Snapshot) {
	inv, label, change := d.Plan.Inventory, s.Label, s.Before
	if label == "" || len(inv.With(inventory.RoleEtcd)) == 0 {
		return
	}
	host, why := d.backupHost()
	if host == "" {
		d.Risks = append(d.Risks, model.Problem{Code: "snapshot-skipped", Host: model.Cluster, Summary: "no snapshot of etcd is taken before " + change + ": " + why,
			Hint: "make sure that you have a recent backup: `kinstall backup " + model.ShellWord(inv.Path) + "`"})
		return
	}
	address := component.Localhost
	if h, _ := d.Plan.Host(host); s.Foreign {
		address = h.Address
	}
	backup := resource.EtcdBackup{Directory: inv.Backup.Directory, Label: label, Before: change,
		Script: string(templates.New().Render(layout.BackupScript[1:], component.BackupSettings(inv, address)))}
	snapshot := &model.Step{Host: host, Resource: backup, Block: model.BlockBackup}
	items := model.ItemsByID(d.Items)
	for _, needed := range append([]resource.ID{resource.Directory{Path: backup.Directory}.ID(), resource.Certificate{Path: layout.EtcdBackupCert}.ID()}, s.Needs...) {
		// Wait only for the resources that the host keeps. If the host loses the etcd role, this
		// apply deletes the directory and the certificate at the end, and the snapshot must not
		// wait for that.
		if id := model.NewStepID(host, needed); items[id] != nil && d.Plan.Has(host, needed) {
			snapshot.After = model.SortedIDs(append(snapshot.After, id))
		}
	}
	created, _ := backup.Diff(fact.Set{}) // never fails
	d.Reorder(func(g *order.Graph) { g.AddSnapshot(model.Item{Step: snapshot, Change: &created}) })
}

// riskyChange returns the snapshot that the delta's changes need. Its label is "" if they need none.
func (d *Delta) riskyChange() Snapshot {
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
			if written := record.Files[r.Path]; updated && written != "" && written != r.SHA256 && r.Part != resource.PartVRRPPassword && slices.Contains(layout.AuthorityNames(), r.Authority) {
				rotated = r.Authority
			}
		case resource.EncryptionStage, resource.Rewrite, resource.EncryptionConfig:
			encrypts = len(d.Keys) > 0
		case resource.EtcdLearner, resource.EtcdVoter, resource.EtcdRemoval:
			members = true
		}
	}
	if upgrade.IsDowngrade(d.Upgrade) {
		return Snapshot{Label: "downgrade-" + d.Upgrade.Software[0].To, Before: "the downgrade"}
	}
	if upgrades && d.Upgrade != nil {
		if first := d.Upgrade.Software[0]; first.Name == upgrade.Kubernetes || first.Name == "etcd" {
			return Snapshot{Label: strings.ToLower(first.Name) + "-" + first.To, Before: "the upgrade"}
		}
	}
	switch {
	case rotated != "":
		return Snapshot{Label: "rotation-" + rotated, Before: "the rotation"}
	case encrypts:
		return Snapshot{Label: "encryption", Before: "the change of encryption keys"}
	case members:
		return Snapshot{Label: "members", Before: "the change of etcd's members"}
	}
	return Snapshot{}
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
		case !m.Healthy || m.Learner || !planned || o.Err != nil || etcd.LacksLog(inv, o.Facts):
		case d.Plan.Has(m.Name, certificate):
			return m.Name, ""
		case o.Facts.Host.State.Resources[string(certificate)] != nil:
			leaving = m.Name
		}
	}
	return leaving, "the plan includes no healthy host with the role " + inventory.RoleEtcd
}
