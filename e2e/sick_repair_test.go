package e2e

import (
	"strings"
	"testing"
	"time"
)

// repairs follows the hints of status on the first control-plane node, which kinstall would use first.
func (s *sickWorld) repairs(t *testing.T) {
	host := s.servers[0]
	s.awaitNormal(t)
	s.ssh(t, host, "systemctl reload kinstall-etcd-proxy")
	s.reports(t, "its etcd proxy was reloaded")

	s.ssh(t, host, "systemctl stop kinstall-etcd-proxy")
	if r := s.apply(t); strings.Contains(r.stdout, "cannot query the API") || strings.Contains(r.stdout, "known after apply") {
		t.Errorf("apply has used the API server that has no etcd: %s", r)
	}
	s.awaitNormal(t)

	// The proxy runs with an edited file. Apply must leave no old process, which status would report.
	for _, verb := range []string{"restart", "reload"} {
		s.ssh(t, host, "echo '# edited' >>/etc/haproxy/kinstall-etcd.cfg && systemctl "+verb+" kinstall-etcd-proxy")
		s.awaitNormal(t)
		if r := s.apply(t); !strings.Contains(oneLine(r.stdout), "restarts: kinstall-etcd-proxy.service on "+host) {
			t.Errorf("after a %s, the plan does not restart the proxy: %s", verb, r)
		}
		s.awaitNormal(t)
		s.reports(t)
	}

	// The API server still works, because it keeps its connections.
	const reject = " OUTPUT -p tcp --dport 2379 --syn -m owner --uid-owner haproxy -j REJECT"
	s.ssh(t, s.servers[1], "iptables -w -I"+reject)
	s.reports(t, "its etcd proxy finds no ready member")
	s.ssh(t, s.servers[1], "iptables -w -D"+reject)
	s.awaitNormal(t)

	// A member that can't close its connections does not stop by itself.
	const drop = " INPUT -p tcp --dport 2379 -j DROP"
	s.ssh(t, host, "iptables -w -I"+drop)
	s.reports(t, "systemctl stop etcd", "systemctl kill -s KILL etcd")
	s.ssh(t, host, "timeout 5 systemctl stop etcd || systemctl kill -s KILL etcd; iptables -w -D"+drop)
	s.reports(t, "starts it, or says why")
	s.apply(t)
	s.awaitNormal(t)
	s.settles(t, 2*time.Minute, "after the repairs")
}
