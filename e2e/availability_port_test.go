package e2e

import (
	"strings"
	"testing"
	"time"
)

// offerBalancer makes apt install the real packages of the load balancer again, as newer versions.
const offerBalancer = `for v in $(dpkg-query -W -f '${Version} ' haproxy keepalived nginx); do sed -i "s/ $v\()\|$\)/ $v~old\1/g" /var/lib/dpkg/status; done`

func (w *world) expectPatchedBalancer(t *testing.T, host string) {
	t.Helper()
	if old := w.ssh(t, host, `{ dpkg-query -W; cat /proc/[0-9]*/maps 2>/dev/null; } | grep -e '~old' -e 'haproxy (deleted)' -e 'nginx (deleted)' || true`); old != "" {
		t.Errorf("not patched: %s", old)
	}
	w.unchanged(t)
}

// patchHolder upgrades the load balancer on the host that has the VIP. No request may fail.
func (w *world) patchHolder(t *testing.T, vip string) {
	t.Helper()
	host := w.whoHolds(t)
	w.ssh(t, host, offerBalancer+"; dpkg-query -W | grep '~old'")
	ended := w.poll(t, "patching", vip, "/livez") // /readyz fails on purpose while a stopping server still serves
	t.Log(w.mustRun(t, "reboot", w.inventory, "-yes", "-upgrade-packages", "-if-required", "-limit", host))
	if p := ended(); len(p.Lost) > 0 {
		t.Errorf("lost: %v", p.Lost)
	}
	w.expectPatchedBalancer(t, host)
}

// TestAvailabilityAPIPort has the VIP on port 6443 of the control-plane nodes.
func TestAvailabilityAPIPort(t *testing.T) {
	partOf(t, "availability")
	const vip = sharedAddress + ":6443"
	w := newWorld(t, "e2e-port", kubernetes("vip")...)
	w.edit(t, ":8443", ":6443")
	w.edit(t, `"nginx" {`, "\"haproxy\" {\nport = 6443")
	for _, host := range balancers {
		w.edit(t, `host "`+host+`" {`, `host "`+host+`" {`+"\nroles = [\"etcd\", \"control-plane\"]")
	}
	// unbalanced describes a host that reaches only one API server, as it does without the redirect.
	unbalanced := func(t *testing.T) string {
		for _, host := range masters {
			servers := w.ssh(t, host, "for _ in $(seq 12); do openssl s_client -connect "+vip+" </dev/null 2>/dev/null | openssl x509 -noout -serial; done | sort -u")
			if !strings.Contains(servers, "\n") {
				return host + " reaches only one API server: " + servers
			}
		}
		return ""
	}
	balanced := func(t *testing.T) {
		if problem := unbalanced(t); problem != "" {
			t.Error(problem)
		}
	}
	tell(t, []chapter{
		{"installed", func(t *testing.T) { w.apply(t); w.unchanged(t); balanced(t) }},
		{"the hosts restore a flushed redirect", func(t *testing.T) {
			for _, host := range balancers {
				w.ssh(t, host, `iptables -t nat -S | sed -n '/-j DNAT --to-destination .*:8443/ s/^-A/-D/p' | xargs -L 1 iptables -w -t nat`)
				w.ssh(t, host, "systemctl start kinstall-repair")
			}
			balanced(t)
			w.unchanged(t)
		}},
		{"the load balancer is patched without a lost request", func(t *testing.T) { w.patchHolder(t, vip) }},
		{"the rebooted host takes over after a power failure", func(t *testing.T) {
			ended := w.poll(t, "power failure", vip, "/livez")
			holder := w.whoHolds(t)
			if err := w.lab.Stop(t.Context(), holder); err != nil {
				t.Fatal(err)
			}
			eventually(t, time.Minute, "the API answers", func() string { return w.kubectl(t, "--server", "https://"+vip, "get", "nodes").stderr })
			if p := ended(); p.Away() > awayAtMost {
				t.Errorf("the API was away for %s", p.Away())
			}
			for _, host := range balancers {
				if host != holder && !strings.Contains(w.ssh(t, host, "iptables -t nat -S"), "--to-destination "+sharedAddress+":8443") {
					t.Errorf("%s does not redirect port 6443", host)
				}
			}
			if err := w.lab.Start(t.Context(), holder); err != nil {
				t.Fatal(err)
			}
			w.settles(t, 3*time.Minute, "after the power failure")
			// Two servers have just booted. Each gets new connections after it has been ready for 30 seconds.
			t.Log("balanced after", eventually(t, time.Minute, "several API servers answer", func() string { return unbalanced(t) }))
		}},
	})
}
