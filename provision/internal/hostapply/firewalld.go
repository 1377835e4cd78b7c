package hostapply

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

const (
	firewalldZone   = "/etc/firewalld/zones/" + resource.FirewalldName + ".xml"
	firewalldPolicy = "/etc/firewalld/policies/" + resource.FirewalldPolicyName + ".xml"
	// firewalldOldPolicy was written by older versions of kinstall, which named the policy after
	// the zone.
	firewalldOldPolicy = "/etc/firewalld/policies/" + resource.FirewalldName + ".xml"
)

// firewalldReload reloads firewalld. On reload, older firewalld versions flush the rules of all
// other programs, including the rules for kube-proxy and pods
// (https://github.com/firewalld/firewalld/issues/863). The script therefore restores those rules
// immediately. If another program has already added rules again, the script restores nothing and
// relies on kinstall's periodic repair.
const firewalldReload = `rules4=$(iptables-save 2>/dev/null) || rules4=
rules6=$(ip6tables-save 2>/dev/null) || rules6=
firewall-cmd --reload >/dev/null
for program in iptables ip6tables; do
	rules=$rules4
	if [ "$program" = ip6tables ]; then rules=$rules6; fi
	case $rules in *"$nl-A "*) ;; *) continue ;; esac
	case $("$program-save") in *"$nl-A "*) ;; *) printf '%s\n' "$rules" | "$program-restore" ;; esac
done
`

// FirewalldZone writes the zone and policy files and reloads firewalld. It removes files that
// firewalld rejects, because they would prevent its next start.
func FirewalldZone(ctx context.Context, t *Task, z resource.FirewalldZone) (fact.Record, error) {
	zone, policy := z.On(t.Facts).Files()
	own := resource.Ownership{Mode: 0o644, Owner: "root", Group: "root"}
	return t.Change.Record, t.Machine.WriteFiles(ctx, t.Label,
		fleet.FileWrite{Path: firewalldZone, Content: []byte(zone), Own: own, AnyBefore: true},
		fleet.FileWrite{Path: firewalldPolicy, Content: []byte(policy), Own: own, AnyBefore: true, Then: "rm -f -- " + firewalldOldPolicy + `
if ! firewall-cmd --check-config >/dev/null; then
	rm -f -- ` + shell.Join(firewalldZone, firewalldPolicy) + `
	exit 1
fi
` + firewalldReload})
}

// RemoveFirewalldZone deletes the zone and policy files, and reloads firewalld if it is running.
func RemoveFirewalldZone(ctx context.Context, t *Task, _ resource.Orphan) error {
	return t.Machine.Script(ctx, t.Label, "rm -f -- "+shell.Join(firewalldZone, firewalldPolicy, firewalldOldPolicy)+`
if command -v firewall-cmd >/dev/null && systemctl is-active -q firewalld; then
`+firewalldReload+`fi
`)
}
