package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// kubeadmBalancer starts HAProxy with the settings that ha-considerations.md in
// github.com/kubernetes/kubeadm recommends, as far as they affect a TCP proxy. The statistics socket
// is for the test.
const kubeadmBalancer = `set -e
export DEBIAN_FRONTEND=noninteractive
apt-get -qq update; apt-get -qq -y install haproxy >/dev/null
mkdir -p /run/haproxy
cat >/etc/haproxy/haproxy.cfg <<END
global
  stats socket /run/haproxy/admin.sock
listen api
  bind :8443
  mode tcp
  balance roundrobin
  retries 1
  option redispatch
  timeout connect 5s
  timeout check 10s
  timeout queue 20s
  timeout client 35s
  timeout server 35s
  option httpchk GET /healthz
  http-check expect status 200
  default-server check check-ssl verify none
  server shaolin 10.88.0.11:6443
  server wudang 10.88.0.12:6443
  server emei 10.88.0.13:6443
END
systemctl restart haproxy`

// TestBenchmarkSickNode stages the same faults on clusters of kinstall and kubeadm, and prints a
// table of the time until each path works again. For kinstall, it also runs the checks of TestSickNode.
func TestBenchmarkSickNode(t *testing.T) {
	partOf(t, "bench")
	onWorker := addresses[probeNode] + ":8443"
	rows := make([]string, len(sickCases))
	for _, installer := range []struct {
		name, balancer string
		only           []string // the cases; nil means all
		install        func(*testing.T, *world)
	}{
		{"kinstall", localBalancer, nil, func(t *testing.T, w *world) { w.apply(t) }},
		{"kubeadm", onWorker, nil, func(t *testing.T, w *world) {
			w.ssh(t, probeNode, kubeadmBalancer)
			installKubeadm(t, w, kubeadmCluster{controlPlane: masters, workers: []string{probeNode}, config: "controlPlaneEndpoint: " + onWorker + "\n"})
		}},
		{"nginx", onWorker, []string{"one-way-partition", "frozen-apiserver", "silent-machine-leader"}, func(t *testing.T, w *world) {
			w.edit(t, "dns {", fmt.Sprintf("load_balancer \"nginx\" {\n  hosts = [%q]\n  port  = 8443\n}\n\ndns {", probeNode))
			w.apply(t)
		}},
		{"external", onWorker, []string{"isolated-etcd", "one-way-partition", "frozen-apiserver"}, func(t *testing.T, w *world) {
			w.ssh(t, probeNode, kubeadmBalancer)
			w.edit(t, "  version =", fmt.Sprintf("  endpoint = %q\n  cert_sans = [%q]\n  version =", onWorker, addresses[probeNode]))
			w.edit(t, "dns {", "load_balancer \"external\" {}\n\ndns {")
			w.apply(t)
		}},
	} {
		t.Run(installer.name, func(t *testing.T) {
			w := newWorld(t, "bench-sick", kubernetes("sick")...)
			installer.install(t, w)
			s := newSickWorld(t, w, installer.balancer, masters, masters)
			for i, c := range sickCases {
				if installer.only != nil && !slices.Contains(installer.only, c.name()) {
					continue
				}
				t.Run(c.name(), func(t *testing.T) {
					host := masters[(i+1)%len(masters)]
					s.useOwnMembers(t, masters...)
					in := s.begin(t, c, host)
					in.await(time.Minute, viaServer, viaBalancer, viaService)
					var results []probeResult
					var damage []string
					if installer.name == "kinstall" {
						results, damage = in.checkOutcome(t, c, host)
					} else {
						results, damage = in.measure(t), in.end(t)
					}
					t.Logf("on healthy hosts: %q", damage)
					rows[i] += fmt.Sprintf("| %s | %s | %s | %d |\n", c.name(), installer.name, strings.Join(recoveryCells(results), " | "), len(damage))
				})
			}
		})
	}
	fmt.Print(`Time until a path works again, with the number of failed requests. "nginx" is kinstall with nginx,
and "external" is kinstall behind the same load balancer as kubeadm.

| fault | cluster | healthy API servers | load balancer, kept | load balancer, new | Service, kept | Service, new | restarts and NotReady on healthy nodes |
|---|---|---|---|---|---|---|---|
`, strings.Join(rows, ""))
}

// recoveryCells returns one cell for all API servers, which come first in the results, and one for
// each other client.
func recoveryCells(results []probeResult) (cells []string) {
	n := slices.IndexFunc(results, func(r probeResult) bool { return r.kind != viaServer })
	for _, group := range slices.AppendSeq([][]probeResult{results[:n]}, slices.Chunk(results[n:], 1)) {
		worst, failed := group[0], 0
		for _, r := range group {
			failed += len(r.failures)
			if r.recovery() > worst.recovery() {
				worst = r
			}
		}
		if worst.stable() {
			cells = append(cells, fmt.Sprintf("%.0f s (%d)", worst.recovery().Seconds(), failed))
		} else {
			cells = append(cells, fmt.Sprintf("> %.0f s (%d)", (worst.observed-probeStable).Seconds(), failed))
		}
	}
	return cells
}
