package preflight

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// CheckHostname reports a machine whose hostname differs from the inventory's, because it may be
// the wrong machine.
func CheckHostname(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	found := o.Facts.Host.Hostname
	if inv.Preparation.SetHostname || sameMachine(found, host.MachineName()) {
		return nil
	}
	return []model.Problem{{Code: "wrong-hostname", Host: host.Name, Summary: fmt.Sprintf("the machine at %s has the hostname %q, not %q", cmp.Or(o.SSH.Address, host.Address.String()), found, host.MachineName()),
		Hint: fmt.Sprintf("check the address; if it is correct, set `hostname = %q` in the host block, or rename the machine with `set_hostname = true` in the `preparation` block", found)}}
}

// sameMachine reports whether two hostnames name the same machine. It ignores case, and a domain
// suffix that only one of the names has. An exact match is unnecessary, because a kubelet registers
// under the host's name in the inventory and not under its hostname.
func sameMachine(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	return a != "" && len(b) >= len(a) && strings.EqualFold(a, b[:len(a)]) && (len(a) == len(b) || b[len(a)] == '.')
}
