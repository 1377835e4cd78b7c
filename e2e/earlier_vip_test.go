package e2e

import (
	"path/filepath"
	"testing"
	"time"
)

// TestEarlierVersionsVirtualIP installs HAProxy and keepalived with a version of kinstall that put
// their files where SELinux does not let them read. One apply must move the files without a restart,
// a move of the virtual IP or a lost request.
func TestEarlierVersionsVirtualIP(t *testing.T) {
	partOf(t, "earlier")
	w := newWorld(t, "e2e-earlier", kubernetes("vip")...)
	w.edit(t, `load_balancer "nginx"`, `load_balancer "haproxy"`)
	today := w.kinstall
	w.kinstall = filepath.Join(buildEarlier(t, "64b1e108"), "kinstall")
	w.apply(t)
	const state = "systemctl show --property=MainPID haproxy keepalived; ip -o address show to 10.88.0.40"
	before := map[string]string{}
	for _, host := range []string{"wudang", "emei"} {
		before[host] = w.ssh(t, host, state)
	}

	w.kinstall = today
	api := w.poll(t, "the API at the virtual IP", "10.88.0.40:8443", "/readyz")
	w.apply(t, "-limit", "wudang,emei")
	if seen := api(); len(seen.Lost) > 0 {
		t.Errorf("lost: %v", seen.Lost)
	}
	w.apply(t) // restarts the only etcd member, which pauses the API
	for host, want := range before {
		if got := w.ssh(t, host, state); got != want {
			t.Errorf("%s has\n%s\nbefore the apply:\n%s", host, got, want)
		}
	}
	for host := range before { // a restart moves the virtual IP
		w.ssh(t, host, "test ! -e /etc/kubernetes/pki/ca.crt && rm /run/keepalived-kinstall.conf && systemctl restart haproxy keepalived")
	}
	w.settles(t, time.Minute, "after a restart")
}
