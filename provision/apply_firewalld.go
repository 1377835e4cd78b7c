package provision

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
	// firewalldOldPolicy is an older kinstall's, with the name of the zone.
	firewalldOldPolicy = "/etc/firewalld/policies/" + resource.FirewalldName + ".xml"
)

// firewalldReload has firewalld read its files. Older versions then remove the rules of all
// other programs as well, those of kube-proxy and of pods among them: they come back at once
// (https://github.com/firewalld/firewalld/issues/863).
// A table that has got rules meanwhile is its owner's, and kinstall's repair sees to the rest.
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

// applyFirewalldZone writes the two files and has firewalld read them. With files that it
// does not take it would not start again: they go at once.
func applyFirewalldZone(ctx context.Context, t *task, z resource.FirewalldZone) (fact.Record, error) {
	zone, policy := z.On(t.facts()).Files()
	own := resource.Ownership{Mode: 0o644, Owner: "root", Group: "root"}
	return t.item.Change.Record, t.machine.WriteFiles(ctx, t.label(),
		fleet.FileWrite{Path: firewalldZone, Content: []byte(zone), Own: own, AnyBefore: true},
		fleet.FileWrite{Path: firewalldPolicy, Content: []byte(policy), Own: own, AnyBefore: true, Then: "rm -f -- " + firewalldOldPolicy + `
if ! firewall-cmd --check-config >/dev/null; then
	rm -f -- ` + shell.Join(firewalldZone, firewalldPolicy) + `
	exit 1
fi
` + firewalldReload})
}

func removeFirewalldZone(ctx context.Context, t *task, _ resource.Orphan) error {
	return t.machine.Script(ctx, t.label(), "rm -f -- "+shell.Join(firewalldZone, firewalldPolicy, firewalldOldPolicy)+`
if command -v firewall-cmd >/dev/null && systemctl is-active -q firewalld; then
`+firewalldReload+`fi
`)
}
