package provision

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
)

// fakePing simulates ping. It reads the host's file "reach", in which each line has an address and
// the connectivity to that address.
const fakePing = `for target; do :; done
found=$(sed -n "s/^$target //p" "$HOST/reach")
case "$*" in
*"-M do"*) [ "$found" = full ] ;;
*) [ "$found" = full ] || [ "$found" = small ] ;;
esac
`

// podNetwork returns a fleet in which each host has a pod bridge, and the health checks for that
// fleet.
func podNetwork(t *testing.T, names ...string) (*testFleet, check.Cluster) {
	f := newFleet(t, fleet.Options{}, names...)
	p := f.plan()
	delta := f.everything(t)
	delta.Plan = p
	for i, name := range names {
		f.hosts[name].program(t, "ping", fakePing)
		subnet := netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", i))
		p.Addresses = append(p.Addresses, plan.AddressRow{Host: name, PodSubnet: subnet.String(), Bridge: subnet.Addr().Next().String()})
		p.Steps = append(p.Steps, plan.Step{Host: name, Resource: resource.Hostname{Name: name}})
	}
	e := f.executor()
	e.delta = delta
	e.reachableLimit = 100 * time.Millisecond
	return f, realChecks(e)
}

func (h *testHost) reaches(t *testing.T, lines string) {
	t.Helper()
	h.file(t, "/reach", lines)
}

func TestReachable(t *testing.T) {
	f, gates := podNetwork(t, "emei", "huashan", "wudang")
	silent := func(string) {}
	wait := func(kind resource.CheckKind, host string) error {
		return gates.Gate(t.Context(), resource.Gate{Check: resource.Check{Kind: kind, Host: host}}, silent)
	}
	// Before the change, emei and huashan have full connectivity. Between emei and wudang only
	// small packets pass. huashan and wudang can't reach each other.
	f.hosts["emei"].reaches(t, "10.244.1.1 full\n10.244.2.1 small\n")
	f.hosts["huashan"].reaches(t, "10.244.0.1 full\n")
	f.hosts["wudang"].reaches(t, "10.244.0.1 small\n")
	if err := wait(resource.CheckReachable, ""); err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"emei", "huashan", "wudang"} {
		if err := wait(resource.CheckReachable, host); err != nil {
			t.Errorf("nothing has changed: %v", err)
		}
	}
	// The ping is sent from the bridge's address, with a full-size packet.
	asked := strings.Join(f.hosts["emei"].ran(), "\n")
	for _, want := range []string{"-I '10.244.0.1' -M do -s 1472 \"$2\"", "ask 'wudang' '10.244.2.1' &"} {
		if !strings.Contains(asked, want) {
			t.Errorf("no %q in\n%s", want, asked)
		}
	}

	f.hosts["huashan"].reaches(t, "10.244.0.1 small\n")
	if err := wait(resource.CheckReachable, "huashan"); err == nil || !strings.Contains(err.Error(), "pods on huashan can't reach pods on emei with packets of 1500 bytes") {
		t.Errorf("large packets are lost: %v", err)
	}
	f.hosts["huashan"].reaches(t, "")
	if err := wait(resource.CheckReachable, "huashan"); err == nil || !strings.Contains(err.Error(), "can't reach pods on emei; no further host was changed") {
		t.Errorf("all packets are lost: %v", err)
	}
	// Once the previous network is removed, full-size packets must reach wudang too.
	if err := wait(resource.CheckStillReachable, "emei"); err == nil || !strings.Contains(err.Error(), "can't reach pods on wudang with packets of 1500 bytes") {
		t.Errorf("only small packets come through: %v", err)
	}
	f.hosts["emei"].reaches(t, "10.244.1.1 full\n10.244.2.1 full\n")
	if err := wait(resource.CheckStillReachable, "emei"); err != nil {
		t.Error(err)
	}
}

// kinstall waits until the new routing daemon has learned its routes. Routes that another pod
// network installed do not count.
func TestRoutesLearned(t *testing.T) {
	f, gates := podNetwork(t, "emei", "huashan")
	gates.Delta.Plan.Inventory.Network = inventory.Network{Kind: inventory.NetworkBird}
	routes := func(host, lines string) {
		f.hosts[host].program(t, "ip", `case "$*" in *" route show "*) cat <<EOF
`+lines+`EOF
;; esac
`)
	}
	wait := func() error {
		return gates.Gate(t.Context(), resource.Gate{Check: resource.Check{Kind: resource.CheckLearnt}}, func(string) {})
	}
	routes("emei", "10.244.1.0/24 via 10.88.0.12 dev eth0 proto bird metric 32\n")
	routes("huashan", "10.244.0.0/24 via 10.88.0.11 dev eth0 metric 64\n")
	if err := wait(); err == nil || !strings.Contains(err.Error(), "huashan has learned no route to the pods on emei") {
		t.Errorf("a static route counts as a learned route: %v", err)
	}
	routes("huashan", "10.244.0.0/24 via 10.88.0.11 dev eth0 metric 64\n10.244.0.0/24 via 10.88.0.11 dev eth0 proto bird metric 32\n")
	if err := wait(); err != nil {
		t.Error(err)
	}
}
