package provision

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
)

// kube-router's network policy rules are deleted after kube-router exits. Other rules stay.
func TestPolicyRulesAreRemoved(t *testing.T) {
	t.Parallel()
	for backend, program := range map[string]string{"nf_tables": "iptables", "legacy": "iptables-nft"} {
		t.Run(backend, func(t *testing.T) { removePolicyRules(t, backend, program) })
	}
}

func removePolicyRules(t *testing.T, backend, program string) {
	f := newFleet(t, fleet.Options{Standalone: true}, "huashan")
	h := f.hosts["huashan"]
	h.program(t, "iptables", "echo 'iptables v1.8.9 ("+backend+")'")
	h.program(t, "iptables-save", "")
	h.program(t, "ip6tables-nft-save", "")
	h.program(t, "pgrep", `[ ! -e "$HOST/asked" ] && touch "$HOST/asked"`) // this fake pgrep finds the process only on its first call
	h.program(t, "sleep", "")
	h.program(t, program+"-save", `cat <<'END'
*filter
:INPUT ACCEPT [0:0]
:FORWARD DROP [0:0]
:KUBE-FORWARD - [0:0]
:KUBE-NWPLCY-DEFAULT - [0:0]
:KUBE-POD-FW-2RGS - [0:0]
:KUBE-ROUTER-FORWARD - [12:720]
-A FORWARD -m comment --comment "kube-router netpol - TEMCG2JMHZYE7H7T" -j KUBE-ROUTER-FORWARD
-A FORWARD -m comment --comment "kubernetes forwarding rules" -j KUBE-FORWARD
-A FORWARD -s 10.244.0.0/16 -j ACCEPT
-A KUBE-NWPLCY-DEFAULT -j MARK --set-xmark 0x10000/0x10000
-A KUBE-ROUTER-FORWARD -d 10.244.0.7/32 -j KUBE-POD-FW-2RGS
COMMIT
END`)
	h.program(t, "ip6tables-save", "printf '*filter\n:FORWARD ACCEPT [0:0]\nCOMMIT\n'")
	h.program(t, program+"-restore", `echo "$*" >>"$HOST/calls"; cat >>"$HOST/calls"`)
	h.program(t, "ip6tables-restore", `echo "IPv6: $*" >>"$HOST/calls"`)
	h.program(t, "ipset", `case $* in
"list -n") printf 'KUBE-SRC-A\nKUBE-IPVS\nmine\n' ;;
*) echo "ipset $*" >>"$HOST/calls" ;;
esac`)
	if _, err := f.Connect(t.Context(), "huashan"); err != nil {
		t.Fatal(err)
	}
	if err := f.Machines["huashan"].Script(t.Context(), "delete", hostapply.PolicyRulesScript); err != nil {
		t.Fatal(err)
	}
	const want = `-w --noflush
*filter
:KUBE-NWPLCY-DEFAULT - [0:0]
:KUBE-POD-FW-2RGS - [0:0]
:KUBE-ROUTER-FORWARD - [0:0]
COMMIT
-w --noflush
*filter
-D FORWARD -m comment --comment "kube-router netpol - TEMCG2JMHZYE7H7T" -j KUBE-ROUTER-FORWARD
COMMIT
-w --noflush
*filter
-X KUBE-NWPLCY-DEFAULT
-X KUBE-POD-FW-2RGS
-X KUBE-ROUTER-FORWARD
COMMIT
ipset destroy KUBE-SRC-A
`
	if diff := cmp.Diff(want, h.read(t, h.path("/calls"))); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
}
