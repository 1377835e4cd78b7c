package hostapply

import (
	"context"
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

const (
	firewalldZone   = "/etc/firewalld/zones/" + resource.FirewalldName + ".xml"
	firewalldPolicy = "/etc/firewalld/policies/" + resource.FirewalldPolicyName + ".xml"
	// firewalldOldPolicy was written by older versions of kinstall, which named the policy after
	// the zone.
	firewalldOldPolicy = "/etc/firewalld/policies/" + resource.FirewalldName + ".xml"
)

// firewalldReload returns a script that reloads firewalld. On reload, older firewalld versions
// delete the iptables rules of all other programs
// (https://github.com/firewalld/firewalld/issues/863). The script therefore immediately restores
// the rules that are listed in the host's state file, and the chains of the Kubernetes components.
// It restores no other rule, because iptables-save may print a rule incorrectly (see
// RemoveChainsFunction).
func firewalldReload(state fact.State) string {
	var before, after strings.Builder
	for i, id := range slices.Sorted(maps.Keys(state.Resources)) {
		r, err := resource.ParseFirewallRule(resource.ID(id))
		if err != nil || resource.ID(id).Kind() != r.ID().Kind() {
			continue
		}
		fmt.Fprintf(&before, "had%d=$(%s -w -t %s -C %s %s >/dev/null 2>&1 && echo yes) || true\n", i, r.Program(), shell.Quote(r.Table), shell.Quote(r.Chain), shell.Join(r.Rule...))
		fmt.Fprintf(&after, "if [ -n \"$had%d\" ]; then\n%sfi\n", i, insertRuleScript(r))
	}
	return before.String() + `rules4=$(iptables-save 2>/dev/null) || rules4=
rules6=$(ip6tables-save 2>/dev/null) || rules6=
firewall-cmd --reload >/dev/null
` + after.String() + shell.Set("own", "("+ClusterChains+")-") + restoreChainsScript
}

// restoreChainsScript restores the iptables chains of the Kubernetes components from the
// iptables-save output in $rules4 and $rules6. It inserts the jumps to these chains above
// kinstall's own rules, which would otherwise accept traffic before network policies are checked.
//
// The script restores nothing if the components have already added their rules again, or if this
// version of iptables misreads kube-router's rules. The components then recreate the chains
// themselves.
//
//go:embed restore_chains.sh
var restoreChainsScript string

// FirewalldZone writes kinstall's firewalld zone and policy files, and reloads firewalld. If
// firewalld rejects the files, it removes them and fails, because invalid files would prevent
// firewalld from starting the next time.
func FirewalldZone(ctx context.Context, t *step.Task, z resource.FirewalldZone) (fact.Record, error) {
	zone, policy := z.On(t.Facts).Files()
	own := resource.Ownership{Mode: 0o644, Owner: "root", Group: "root"}
	return t.Change.Record, t.Machine.WriteFiles(ctx, t.Label,
		fleet.FileWrite{Path: firewalldZone, Content: []byte(zone), Own: own, AnyBefore: true},
		fleet.FileWrite{Path: firewalldPolicy, Content: []byte(policy), Own: own, AnyBefore: true, Then: "rm -f -- " + firewalldOldPolicy + `
if ! firewall-cmd --check-config >/dev/null; then
	rm -f -- ` + shell.Join(firewalldZone, firewalldPolicy) + `
	exit 1
fi
` + firewalldReload(t.Machine.State.Snapshot())})
}

// RemoveFirewalldZone deletes kinstall's firewalld zone and policy files, and reloads firewalld if
// it is running. The reload may delete kinstall's iptables rules. They are not restored, because
// the host is being removed from the cluster.
func RemoveFirewalldZone(ctx context.Context, t *step.Task, _ resource.Orphan) error {
	return t.Machine.Script(ctx, t.Label, "rm -f -- "+shell.Join(firewalldZone, firewalldPolicy, firewalldOldPolicy)+`
if command -v firewall-cmd >/dev/null && systemctl is-active -q firewalld; then
`+firewalldReload(fact.State{})+`fi
`)
}
