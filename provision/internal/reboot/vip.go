package reboot

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// releaseVIP stops keepalived, if the host runs it, and waits until another host serves the VIP.
func (ap *Appliers) releaseVIP(ctx context.Context, t *step.Task, r resource.Reboot) error {
	if !r.VIP.IsValid() {
		return nil
	}
	t.Report("releasing the VIP")
	if err := t.Machine.Script(ctx, "release the VIP", releaseVIPScript(r.VIP)); err != nil {
		return err
	}
	moved := resource.Gate{Check: resource.Check{Kind: resource.CheckVirtualAddress}}
	if err := ap.Checks.WaitBeforeChange(ctx, plan.Rollout{Before: []resource.Gate{moved}}, t.Report); err != nil {
		return &othersUnhealthyError{err}
	}
	return nil
}

func startKeepalived(ctx context.Context, t *step.Task, r resource.Reboot) error {
	if !r.VIP.IsValid() {
		return nil
	}
	return t.Machine.Script(ctx, "start keepalived", "systemctl start -- "+shell.Quote(plan.KeepalivedUnit)+"\n")
}

// releaseVIPScript returns a script that stops keepalived, so that another host takes the VIP.
//
// Open connections break when the VIP moves. The script therefore drops new connections for a
// second first, which lets short requests finish. Clients repeat a dropped SYN, and then reach the
// new host. A host without nft and iptables skips this part.
func releaseVIPScript(vip netip.Addr) string {
	family, iptables := "ip", "iptables"
	if vip.Is6() {
		family, iptables = "ip6", "ip6tables"
	}
	return fmt.Sprintf(`rule() { %[3]s -w "$1" INPUT -d %[1]s -p tcp --syn -j DROP; }
if [ -n "$(ip -o addr show to %[1]s)" ]; then
	trap '{ nft delete table inet kinstall-reboot || rule -D || true; } 2>/dev/null' EXIT
	{
		nft 'add table inet kinstall-reboot; add chain inet kinstall-reboot input { type filter hook input priority -10; }; add rule inet kinstall-reboot input %[2]s daddr %[1]s tcp flags & (syn | ack) == syn drop' ||
			rule -I || true
	} 2>/dev/null
	sleep 1
fi
systemctl stop -- %[4]s
`, vip, family, iptables, shell.Quote(plan.KeepalivedUnit))
}
