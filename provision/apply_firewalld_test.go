package provision

import (
	"os"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// kinstall reads and changes firewalld's configuration, and undoes its changes when the host is
// removed.
func TestFirewalldZone(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "emei")
	h := f.hosts["emei"]
	h.program(t, "systemctl", "")
	h.program(t, "firewall-cmd", `echo "$*" >>"$HOST/told"
case "$*" in
-q*--info-zone*) echo "-q/--quiet can't be used with this option(s)" >&2; exit 2 ;;
*--info-zone=kinstall) [ -e "$HOST/loaded" ] ;;
*--reload)
	: >"$HOST/iptables" # the rules of others, too
	cp "$HOST/etc/firewalld/zones/kinstall.xml" "$HOST/loaded" 2>/dev/null || rm -f "$HOST/loaded" ;;
*--check-config)
	cd "$HOST/etc/firewalld"
	for zone in zones/*; do
		if [ -e "policies/${zone##*/}" ]; then echo "Error: NAME_CONFLICT: Zone '${zone##*/}': Can't have the same name as a policy." >&2; exit 26; fi
	done ;;
esac
`)
	const rules = "*nat\n:KUBE-SERVICES - [0:0]\n-A PREROUTING -j KUBE-SERVICES\n-A KUBE-SERVICES -j RETURN\nCOMMIT\n"
	h.file(t, "/iptables", rules)
	h.program(t, "iptables-save", `cat "$HOST/iptables"`)
	h.program(t, "iptables-restore", `cat >"$HOST/iptables"`)
	h.program(t, "ip6tables-save", "exit 1")
	// An older kinstall gave the policy the name of the zone.
	h.file(t, "/etc/firewalld/policies/kinstall.xml", "<policy/>\n")
	const users = "<zone>\n  <source address=\"10.88.0.12\"/>\n</zone>\n"
	h.file(t, "/etc/firewalld/zones/trusted.xml", users)
	id := f.step("emei", resource.FirewalldZone{Sources: []string{"10.244.0.0/16", "10.88.0.11", "10.88.0.12"}, Ports: []int{8443}})
	delta := f.survey(t)
	if got := changes(delta)[id]; got != resource.Create {
		t.Fatalf("the zone is not there, and the plan says %q", got)
	}
	f.mustApply(t, delta)
	zone := h.read(t, h.path("/etc/firewalld/zones/kinstall.xml"))
	if !strings.Contains(zone, `<source address="10.244.0.0/16"/>`) || strings.Contains(zone, "10.88.0.12") {
		t.Errorf("what is in another zone already can't be in this one, too:\n%s", zone)
	}
	if policy := h.read(t, h.path("/etc/firewalld/policies/kinstall-ports.xml")); !strings.Contains(policy, `<port port="8443" protocol="tcp"/>`) {
		t.Errorf("the policy is\n%s", policy)
	}
	if got := h.read(t, h.path("/iptables")); got != strings.Replace(rules, "-A PREROUTING", "-I PREROUTING 1", 1) {
		t.Errorf("the rules of kube-proxy are now %q", got)
	}
	if got := changes(f.survey(t)); len(got) != 0 {
		t.Errorf("a second apply changes %v", got)
	}
	f.steps = nil
	f.step("emei", resource.FirewalldZone{Sources: []string{"10.244.0.0/16"}})
	if got := changes(f.survey(t))[id]; got != resource.Update {
		t.Errorf("other sources and ports are %q", got)
	}
	delta = f.survey(t)
	record, _ := delta.Observed.Facts("emei").Host.State.Record(string(resource.FirewalldZone{}.ID()))
	delta.Items = []plan.Item{{Step: &plan.Step{Host: "emei", Resource: resource.Orphan{Was: resource.FirewalldZone{}.ID(), Record: record}}, Change: &resource.Change{Action: resource.Delete}}}
	f.mustApply(t, delta)
	if _, err := os.Stat(h.path("/loaded")); err == nil {
		t.Error("firewalld still has the zone")
	}
	if got := h.read(t, h.path("/etc/firewalld/zones/trusted.xml")); got != users {
		t.Errorf("the user's zone is now\n%s", got)
	}
}

// Files that firewalld rejects are removed, because they would prevent its next start.
func TestFirewalldRefuses(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "emei")
	h := f.hosts["emei"]
	h.program(t, "firewall-cmd", `case "$*" in -q*--check-config) exit 112 ;; *--check-config) echo "Error: INVALID_ZONE" >&2; exit 112 ;; *) echo "$*" >>"$HOST/told" ;; esac
`)
	f.step("emei", resource.FirewalldZone{Sources: []string{"10.244.0.0/16"}})
	delta := f.everything(t)
	delta.Observed.Hosts["emei"] = plan.Observation{Facts: fact.NewSet(fact.Host{})}
	if _, err := f.executor().Apply(t.Context(), delta); err == nil || !strings.Contains(err.Error(), "INVALID_ZONE") {
		t.Errorf("the error is %v", err)
	}
	for _, left := range []string{"/etc/firewalld/zones/kinstall.xml", "/etc/firewalld/policies/kinstall-ports.xml", "/told"} {
		if _, err := os.Stat(h.path(left)); err == nil {
			t.Errorf("%s is left", left)
		}
	}
}
