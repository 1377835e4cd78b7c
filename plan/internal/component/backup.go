package component

import (
	"net/netip"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// OnBackedUp reports whether a host is an etcd member that stores snapshots.
func OnBackedUp(inv *inventory.Inventory, h inventory.Host) bool {
	return h.Has(inventory.RoleEtcd) && inv.Backup.Enabled
}

// backup adds the systemd timer for etcd snapshots to an etcd member. Every member has the timer,
// but only the current leader takes a snapshot. The timer fires as soon as it starts, so it is
// started only after etcd is healthy.
func (c *Compiler) backup(h inventory.Host) {
	if !OnBackedUp(c.Inventory, h) {
		return
	}
	b := c.Inventory.Backup
	c.directory(h.Name, b.Directory, 0o700)
	script := c.script(h.Name, layout.BackupScript, BackupSettings(c.Inventory, Localhost))
	every := map[string]any{"Every": int64(b.Every.Seconds())}
	inputs := []resource.Input{c.unitFile(h.Name, layout.BackupService, every), c.unitFile(h.Name, layout.BackupTimer, every)}
	c.Add(h.Name, resource.Unit{Name: layout.BackupTimer, Inputs: inputs},
		model.InputSteps(h.Name, inputs), model.IDOf(h.Name, script), model.IDOf(h.Name, resource.Directory{Path: b.Directory}),
		c.credentialSteps(h, layout.EtcdCAFile, layout.EtcdBackupCert), model.IDOf(model.Cluster, c.etcdGate()))
}

// Localhost is the address at which a host's scripts reach its etcd member.
var Localhost = netip.MustParseAddr("127.0.0.1")

// BackupSettings are the values for the template of BackupScript, for the member at an address.
func BackupSettings(inv *inventory.Inventory, address netip.Addr) map[string]any {
	return map[string]any{
		"Directory": inv.Backup.Directory, "First": inv.Backup.Keep + 1, "After": inv.Backup.After,
		"Endpoint": HostPort(address, layout.EtcdClientPort), "Authority": layout.EtcdCAFile, "Certificate": layout.EtcdBackupCert, "Key": layout.KeyFile(layout.EtcdBackupCert),
	}
}
