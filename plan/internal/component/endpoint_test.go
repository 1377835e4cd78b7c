package component_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

const twoControlPlaneNodes = `
host "cp" {
  count   = 2
  address = "10.0.0.${count.index + 1}"
  roles   = ["etcd", "control-plane"]
}
cluster "c" {
  version  = "1.36.3"
  endpoint = "api.example.com:6443"
}
`

func TestEndpointNameIsCertified(t *testing.T) {
	inv := plantest.Parse(t, twoControlPlaneNodes+`load_balancer "external" {}`)
	if names, _ := inv.APIServerSANs(inv.Hosts[1]); !slices.Contains(names, "api.example.com") {
		t.Errorf("SANs: %v", names)
	}
}

func TestVirtualIPOnTheAPIPort(t *testing.T) {
	for _, kind := range []string{"nginx", "haproxy"} {
		text := twoControlPlaneNodes + fmt.Sprintf("load_balancer %q {\nhosts = [\"cp-0\", \"cp-1\"]\nvip = \"10.0.0.9\"\nport = 6443\n}", kind)
		usual, shared := plantest.Parse(t, strings.ReplaceAll(text, "6443", "8443")), plantest.Parse(t, text)
		for action, d := range map[resource.Action]*plan.Delta{resource.Create: plantest.SimulateChange(t, usual, shared), resource.Delete: plantest.SimulateChange(t, shared, usual)} {
			items := plantest.ItemsOf(d)
			rule := items["cp-1/firewall:nat/PREROUTING -d 10.0.0.9 -p tcp --dport 6443 -j DNAT --to-destination 10.0.0.9:8443"]
			if len(d.Problems) > 0 || rule == nil || rule.Change.Action != action || items[plan.StepID("cp-1/unit:"+kind+".service")].Change.Changes() {
				t.Errorf("%s: want to %s the rule, without a change of the load balancer: %v, %v", kind, action, rule, d.Problems)
			}
		}
	}
}

func TestRedirectDoesNotOutliveItsPort(t *testing.T) {
	const others = "host \"lb\" {\ncount = 2\naddress = \"10.0.0.2${count.index}\"\n}\nload_balancer \"haproxy\" {\nhosts = [%s\"lb-0\", \"lb-1\"]\nvip = \"10.0.0.9\"\nport = 6443\n}"
	d := plantest.SimulateChange(t, plantest.Parse(t, twoControlPlaneNodes+fmt.Sprintf(others, `"cp-0", `)), plantest.Parse(t, twoControlPlaneNodes+fmt.Sprintf(others, "")))
	if len(d.Problems) == 0 || d.Problems[0].Code != "vip-port-moves" {
		t.Errorf("problems: %v", d.Problems)
	}
}
