package provision

import (
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// The host that holds the VIP may be changed only if keepalived runs on another host. Other hosts
// may always be changed.
func TestVIPWithoutAHost(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "wudang", "emei")
	f.inventory.LoadBalancer = &inventory.LoadBalancer{Hosts: []string{"wudang", "emei"}, VirtualAddress: netip.MustParseAddr("10.88.0.40")}
	e := f.executor()
	e.delta = &plan.Delta{}
	for _, h := range f.hosts {
		h.program(t, "ip", `case "$*" in "-o addr show to 10.88.0.40") cat "$HOST/address" 2>/dev/null ;; esac; true`)
		h.program(t, "systemctl", `[ "$*" = "is-active --quiet -- keepalived.service" ] && [ -e "$HOST/keepalived" ]`)
	}
	set := func(host, file string, there bool) {
		t.Helper()
		path := f.hosts[host].path("/" + file)
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
		if there {
			if err := os.WriteFile(path, []byte("2: eth0    inet 10.88.0.40/32 scope global eth0\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	without := resource.Check{Kind: resource.CheckVirtualAddressWithout, Host: "wudang"}
	for _, c := range []struct {
		name              string
		has, other, fails bool
		unreachable       bool
	}{
		{name: "the other host can take over", has: true, other: true},
		{name: "no host can take over", has: true, fails: true},
		{name: "the host does not hold the VIP"},
		{name: "the other host can't be queried", has: true, other: true, unreachable: true, fails: true},
	} {
		set("wudang", "address", c.has)
		set("emei", "keepalived", c.other)
		e.delta.Unreachable = map[string]error{}
		if c.unreachable {
			e.delta.Unreachable["emei"] = errors.New("down")
		}
		err := realChecks(e).Try(t.Context(), without)
		if (err != nil) != c.fails {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	// The check fails if two hosts hold the VIP.
	set("wudang", "address", true)
	set("emei", "address", true)
	e.delta.Unreachable = nil
	err := realChecks(e).Try(t.Context(), resource.Check{Kind: resource.CheckVirtualAddress})
	if err == nil || !strings.Contains(err.Error(), "wudang, emei hold the VIP 10.88.0.40") {
		t.Errorf("%v", err)
	}
}
