package component

import (
	"strconv"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/templates"
)

// defaultQuota is etcd's default limit on the database size, in bytes.
const defaultQuota = 2 << 30

// ParseQuota returns the limit that a value of quota-backend-bytes sets. It is negative for no limit.
func ParseQuota(text string) int64 {
	quota, err := strconv.ParseInt(text, 10, 64)
	if err != nil || quota == 0 {
		return defaultQuota
	}
	return quota
}

// DefragmentAt returns how many unused bytes in a member's database justify the pause of a
// defragmentation: a fifth of the quota.
func DefragmentAt(inv *inventory.Inventory) int64 {
	if quota := ParseQuota(inv.Etcd.Args["quota-backend-bytes"]); quota > 0 {
		return quota / 5
	}
	return defaultQuota / 5
}

// DefragmentScript returns the script that defragments all members.
func DefragmentScript(inv *inventory.Inventory) []byte {
	settings := BackupSettings(inv, Localhost)
	settings["Unused"] = DefragmentAt(inv)
	return templates.New().Render(layout.DefragmentScript[1:], settings)
}

// defragment adds the timer that runs DefragmentScript to an etcd member.
func (c *Compiler) defragment(h inventory.Host) {
	if !h.Has(inventory.RoleEtcd) {
		return
	}
	script := NewFile(layout.DefragmentScript, DefragmentScript(c.Inventory))
	script.Mode = 0o755
	inputs := []resource.Input{c.unitFile(h.Name, layout.DefragmentService, nil), c.unitFile(h.Name, layout.DefragmentTimer, nil)}
	c.Add(h.Name, resource.Unit{Name: layout.DefragmentTimer, Inputs: inputs}, model.InputSteps(h.Name, inputs), model.IDOf(h.Name, c.place(h.Name, script)))
}
