package hostapply_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
	"github.com/kinstall/kinstall/provision/internal/reset"
)

const (
	// usersRules adds a user's own iptables rules, above the rules that jump to the Kubernetes
	// chains. The order matters: if iptables-save omits one of the user's rules, the jump rules
	// appear at the wrong positions in its output.
	usersRules = `iptables -P FORWARD DROP
iptables -N mine
iptables -A INPUT -s 192.0.2.1 -j DROP
iptables -A INPUT -p tcp --dport 22 -j ACCEPT
iptables -A INPUT -m comment --comment 'not -j KUBE-ROUTER-INPUT' -j mine
iptables -t nat -A PREROUTING -p tcp --dport 80 -j REDIRECT --to-ports 8080
`
	proxyRules = `for program in iptables ip6tables; do
	$program -N KUBE-FORWARD
	$program -A KUBE-FORWARD -j ACCEPT
	$program -A FORWARD -m comment --comment 'kubernetes "forwarding" rules' -j KUBE-FORWARD
	$program -t nat -N CNI-HOSTPORT-DNAT
	$program -t nat -A OUTPUT -j CNI-HOSTPORT-DNAT
done
`
	routerRules = `iptables -N KUBE-ROUTER-INPUT
iptables -N KUBE-POD-FW-A
iptables -A KUBE-POD-FW-A -j REJECT
iptables -A KUBE-ROUTER-INPUT -j KUBE-POD-FW-A
iptables -A INPUT -j KUBE-ROUTER-INPUT
iptables -A FORWARD -g KUBE-POD-FW-A
`
	// misprint is a sed program that damages the output of iptables-save. It removes the port from
	// one rule, as version 1.8.7 does, and removes another rule entirely.
	misprint  = `s/ -m tcp --dport 22//; /192.0.2.1/d`
	listRules = "for program in iptables ip6tables; do $program -S; $program -t nat -S; done\n"
)

// rulesAfter runs a setup script and then the script under test in a new network namespace, with
// the real iptables. While the second script runs, the output of iptables-save is filtered through
// the given sed program. rulesAfter returns the script's messages, followed by the resulting rules.
func rulesAfter(t *testing.T, setup, edit, script string) string {
	t.Helper()
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	save, err := exec.LookPath("iptables-save")
	if err != nil || exec.Command("unshare", "--net", "iptables", "-S").Run() != nil {
		t.Skip("needs root, iptables and network namespaces")
	}
	dir := t.TempDir()
	for name, body := range map[string]string{
		"iptables-save": `"$SAVE" "$@" | sed "$EDIT"`,
		"firewall-cmd":  `for p in iptables ip6tables; do for t in filter nat; do $p -t $t -F; $p -t $t -X; done; done`,
		"pgrep":         "exit 1", "ipset": "exit 1", "nft": "exit 1",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+body+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	// The private /run hides this machine's network namespaces from the reset.
	sh := exec.Command("unshare", "--net", "--mount", "sh", "-ec", "mount -t tmpfs tmpfs /run\n"+setup+`sh -c "$0" 2>&1 || echo failed`+"\n"+listRules, fleet.ScriptHeader+script)
	sh.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "SAVE="+save, "EDIT="+edit)
	out, err := sh.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

func TestRemovingChainsKeepsOtherRules(t *testing.T) {
	rules := reset.Functions + "rules\n"
	for _, tt := range []struct{ name, script, edit, want string }{
		{"reset", rules, misprint, usersRules},
		{"network policies", hostapply.PolicyRulesScript, misprint, usersRules + proxyRules},
		{"hidden jump", rules, "/^-A INPUT -j KUBE-ROUTER-INPUT/d", usersRules + "iptables -N KUBE-ROUTER-INPUT; iptables -A INPUT -j KUBE-ROUTER-INPUT\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if diff := cmp.Diff(rulesAfter(t, tt.want, "", ""), rulesAfter(t, usersRules+proxyRules+routerRules, tt.edit, tt.script)); diff != "" {
				t.Errorf("rules (-want +got):\n%s", diff)
			}
		})
	}
}

func TestRemovingChainsReportsAnUnreadableTable(t *testing.T) {
	const unreadable = "/^\\*filter/,/^COMMIT/c# Table `filter' is incompatible, use 'nft' tool."
	rules := rulesAfter(t, usersRules+routerRules, "", "")
	got := rulesAfter(t, usersRules+routerRules, unreadable, hostapply.PolicyRulesScript)
	if !strings.HasPrefix(got, "iptables-save can't read all rules") || !strings.HasSuffix(got, "failed\n"+rules) {
		t.Errorf("want a failure and unchanged rules, got:\n%s", got)
	}
	const nft = "nft() { echo 'table ip filter { chain INPUT { } }'; }\n"
	if diff := cmp.Diff(rulesAfter(t, usersRules, "", ""), rulesAfter(t, usersRules, unreadable, nft+hostapply.PolicyRulesScript)); diff != "" {
		t.Errorf("a table without the cluster's chains (-want +got):\n%s", diff)
	}
}

func TestFirewalldReloadRestoresOnlyTheClustersRules(t *testing.T) {
	const own = "iptables -A FORWARD -s 10.244.0.0/16 -j ACCEPT\n"
	state := fact.State{Resources: map[string]*fact.Record{"file:/etc/a b": {}}}
	for _, source := range []string{"10.244.0.0/16", "10.9.0.0/16"} { // the state file lists two rules, but only the first exists on the host
		state.Resources[string(resource.FirewallRule{Table: "filter", Chain: "FORWARD", Rule: []string{"-s", source, "-j", "ACCEPT"}}.ID())] = &fact.Record{}
	}
	want := rulesAfter(t, "iptables -P FORWARD DROP\n"+proxyRules+routerRules+own, "", "")
	if diff := cmp.Diff(want, rulesAfter(t, usersRules+proxyRules+routerRules+own, misprint, hostapply.FirewalldReload(state))); diff != "" {
		t.Errorf("rules (-want +got):\n%s", diff)
	}
}
