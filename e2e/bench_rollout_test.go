package e2e

import (
	"testing"
)

// TestBenchmarkRollout measures a flag change on three API servers: the total time, each server's
// downtime, and the requests lost through the load balancer. It logs the measurements and does not
// fail on slow results.
func TestBenchmarkRollout(t *testing.T) {
	partOf(t, "bench")
	w := newWorld(t, "bench-rollout", kubernetes("cluster")...)
	w.apply(t)

	balancer := w.poll(t, "through the load balancer", addresses["emei"]+":8443", "/version")
	var servers []func() *poller
	for _, host := range masters {
		servers = append(servers, w.poll(t, "the API server on "+host, addresses[host]+":6443", "/version"))
	}
	w.edit(t, "network \"routes\" {}\n", "network \"routes\" {}\n\napi_server {\n  args = { \"max-requests-inflight\" = \"401\" }\n}\n")
	changed := w.apply(t)
	t.Logf("a flag of three API servers: %.1f s", changed.elapsed.Seconds())
	t.Log(balancer())
	for _, server := range servers {
		t.Log(server())
	}
}
