package e2e

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/e2e/lab"
)

// The machine named porter runs the external load balancer. It is not a host in the inventory.
const (
	porter        = "porter"
	porterAddress = "10.88.0.20"
)

// TestAvailabilityExternal uses an HAProxy that kinstall does not manage. kinstall reports any API
// server that is missing from HAProxy's backends.
func TestAvailabilityExternal(t *testing.T) {
	partOf(t, "availability")
	w := newWorld(t, "availability-external", kubernetes("external")...)
	machines := append(w.machines(t), lab.Machine{Name: porter, Address: netip.MustParseAddr(porterAddress)})
	if err := w.lab.Up(t.Context(), machines); err != nil {
		t.Fatal(err)
	}
	w.ssh(t, porter, "DEBIAN_FRONTEND=noninteractive apt-get -qq update && DEBIAN_FRONTEND=noninteractive apt-get -qq -y install haproxy >/dev/null")
	tell(t, []chapter{
		{"one API server is left out", func(t *testing.T) {
			w.leads(t, "shaolin", "wudang")
			r := w.run(t, "apply", "-yes", w.inventory)
			if r.code != 1 || !strings.Contains(r.stderr, porterAddress+":6443 does not forward to the API server on emei: none of ") || !strings.Contains(r.stderr, " hosts reached it") {
				t.Errorf("%s", r)
			}
			for _, led := range []string{"shaolin", "wudang"} {
				if strings.Contains(r.stderr, "does not forward to the API server on "+led) {
					t.Errorf("%s is said to be left out", led)
				}
			}
		}},
		{"and is not any more", func(t *testing.T) {
			w.leads(t, masters...)
			w.apply(t)
			w.unchanged(t)
		}},
		{"a flag of all API servers", func(t *testing.T) {
			w.edit(t, "dns {", "api_server {\n  args = { v = \"1\" }\n}\n\ndns {")
			p := newAsker(t, w)
			done := p.from(t, "through the user's load balancer", "", "kubernetes.default.svc", porterAddress+":6443")
			w.apply(t)
			done().lossless(t)
			w.unchanged(t)
		}},
		{"it is gone", func(t *testing.T) {
			w.ssh(t, porter, "systemctl stop haproxy")
			w.edit(t, `v = "1"`, `v = "2"`)
			r := w.run(t, "apply", "-yes", w.inventory)
			if r.code != 1 || !strings.Contains(r.stderr, "does not forward to the API server on emei, shaolin, wudang") || !strings.Contains(r.stderr, "Connection refused") {
				t.Errorf("%s", r)
			}
		}},
	})
}

// The method leads configures the external HAProxy to forward to the API servers on the given
// hosts. HAProxy checks API server readiness in the same way as kinstall's own load balancers.
func (w *world) leads(t *testing.T, to ...string) {
	t.Helper()
	var b strings.Builder
	b.WriteString(`global
  maxconn 4000
defaults
  mode tcp
  timeout connect 5s
  timeout client 1h
  timeout server 1h
frontend api
  bind *:6443
  default_backend servers
backend servers
  balance roundrobin
  option httpchk GET /readyz
  http-check expect status 200
  default-server check check-ssl verify none inter 1s fall 1 rise 1 on-marked-down shutdown-sessions
`)
	for _, host := range to {
		fmt.Fprintf(&b, "  server %s %s:6443\n", host, addresses[host])
	}
	w.upload(t, porter, "/etc/haproxy/haproxy.cfg", []byte(b.String()))
	w.ssh(t, porter, "haproxy -q -c -f /etc/haproxy/haproxy.cfg && systemctl restart haproxy")
}
