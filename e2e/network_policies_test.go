package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestNetworkPolicies checks that network policies block and allow traffic between pods on
// different nodes.
func TestNetworkPolicies(t *testing.T) {
	partOf(t, "networks")
	w := newWorld(t, "e2e-policies", kubernetes("addons")...)
	inMirror(t, (*components.Builder).BuildKubeRouter)
	withFlannel(t)
	const enforced = " {\n  policies         = true\n  policies_version = \"2.1.0\"\n}" // 2.1.0 is the kube-router version that the lab builds
	network := `network "routes"` + enforced
	w.edit(t, routesBlock, network)
	w.apply(t)
	w.create(t, networkWorkload)
	var pods map[string]pod
	eventually(t, 2*time.Minute, "a pod on each node", func() string {
		pods = podsByNode(t, w, "noise")
		if ready := w.mustKubectl(t, "get", "daemonset", "noise", "-o", "jsonpath={.status.numberReady}"); ready != "2" {
			return ready + " are ready"
		}
		return ""
	})
	// The function seen waits until an HTTP request from a pod on one node to a pod on another node
	// has the expected result. The request must succeed if the argument "passes" is true, and must
	// be refused otherwise.
	seen := func(t *testing.T, passes bool, from, to string) {
		t.Helper()
		eventually(t, 30*time.Second, fmt.Sprintf("packets from %s to %s pass: %v", from, to, passes), func() string {
			r := w.kubectl(t, "exec", pods[from].name, "--", "fetch", "http://"+pods[to].ip+":8080/index.html")
			if refused := strings.Contains(r.stderr, "connection refused"); passes == (r.code == 0) && passes != refused {
				return ""
			}
			return r.String()
		})
	}
	tell(t, []chapter{
		{"without a policy all packets pass", func(t *testing.T) {
			seen(t, true, "huashan", "hengshan")
			seen(t, true, "hengshan", "huashan")
		}},
		{"nothing reaches a pod but what a policy lets through", func(t *testing.T) {
			w.mustKubectl(t, "label", "pod", pods["huashan"].name, "role=friend")
			w.create(t, noPackets+friendsPackets)
			seen(t, false, "hengshan", "huashan")
			seen(t, true, "huashan", "hengshan")
			w.unchanged(t)
			if r := w.run(t, "status", w.inventory); strings.Contains(r.stdout, "no effect") {
				t.Errorf("%s", r)
			}
			// Policies must not block the kubelets' probes, which run once per second.
			if ready := w.mustKubectl(t, "get", "daemonset", "noise", "-o", "jsonpath={.status.numberReady}"); ready != "2" {
				t.Errorf("%s pods are ready", ready)
			}
		}},
		{"a policy that is deleted keeps nothing back", func(t *testing.T) {
			w.mustKubectl(t, "delete", "networkpolicy", "--all")
			seen(t, true, "hengshan", "huashan")
		}},
		{"kube-proxy starts while kube-router replaces the filter table", func(t *testing.T) {
			w.ssh(t, "huashan", startProxyDuringSync)
			seen(t, true, "hengshan", "huashan")
		}},
		{"other networks carry no more than they let through", func(t *testing.T) {
			for _, next := range []string{`network "flannel"` + enforced, `network "bird"` + enforced, `network "openvswitch"` + strings.Replace(enforced, "{", "{\ndatapath = \"userspace\"", 1)} {
				t.Log(next)
				w.edit(t, network, next)
				network = next
				w.apply(t)
				seen(t, true, "hengshan", "huashan")
				w.create(t, noPackets+friendsPackets)
				seen(t, false, "hengshan", "huashan")
				seen(t, true, "huashan", "hengshan")
				w.unchanged(t)
				w.mustKubectl(t, "delete", "networkpolicy", "--all")
			}
		}},
		{"without the attribute policies have no effect, and hosts no rules of theirs", func(t *testing.T) {
			w.create(t, noPackets)
			seen(t, false, "hengshan", "huashan")
			w.edit(t, network, routesBlock)
			w.apply(t)
			seen(t, true, "hengshan", "huashan")
			for _, host := range []string{"hengshan", "huashan"} {
				if left := w.ssh(t, host, "iptables-save | grep -e KUBE-ROUTER -e KUBE-NWPLCY -e KUBE-POD-FW || true"); left != "" {
					t.Errorf("%s has still:\n%s", host, left)
				}
			}
			if r := w.run(t, "status", w.inventory); !strings.Contains(r.stdout, "1 network policy (in default) has no effect") {
				t.Errorf("%s", r)
			}
			w.unchanged(t)
		}},
	})
}

const noPackets = `
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: none}
spec: {podSelector: {}, policyTypes: [Ingress]}
`

const friendsPackets = `---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: friends}
spec:
  podSelector: {matchLabels: {app: noise}}
  ingress:
  - from: [{podSelector: {matchLabels: {role: friend}}}]
    ports: [{port: 8080}]
`

// startProxyDuringSync repeats the order of a boot on a host without rules. While kube-proxy starts,
// it keeps writing back an earlier copy of the filter table, as a sync of kube-router does once. It
// fails unless the Service rules appear.
const startProxyDuringSync = `set -e
systemctl stop kinstall-repair.timer kinstall-repair.service kube-proxy
for table in filter nat; do iptables -w -t $table -F; iptables -w -t $table -X; done
/usr/local/lib/kinstall/network.sh
filter=$(iptables-save -t filter)
touch /run/syncing
while [ -e /run/syncing ]; do echo "$filter" | iptables-restore; done &
systemctl start kube-proxy
timeout 20 sh -c 'until iptables-save -t nat | grep -q default/kubernetes:https; do sleep 0.2; done' || failed=yes
rm /run/syncing; wait $!
systemctl start kinstall-repair.timer
if [ -n "$failed" ]; then journalctl -u kube-proxy -n 20; exit 1; fi
`
