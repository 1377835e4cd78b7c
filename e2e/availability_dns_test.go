package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestAvailabilityDNS checks on two nodes that CoreDNS's replicas stay apart, and that with
// dns.per_node, a silent node costs the other node no lookup.
func TestAvailabilityDNS(t *testing.T) {
	partOf(t, "availability")
	const controlPlane, worker = "taishan", "huashan"
	w := newWorld(t, "availability-dns", kubernetes("dns")...)
	apart := func(t *testing.T) {
		t.Helper()
		w.awaitWorkloads(t, "kube-system", "deployment/coredns")
		w.awaitDNSPods(t, "no old pod is left", "{.metadata.deletionTimestamp}", "")
		if pods := w.mustKubectl(t, "-n", "kube-system", "get", "pods", "-l", "k8s-app=kube-dns,pod-template-hash", "-o", podsOfNodes); len(nodesOfPods(pods)) != 2 {
			t.Errorf("the replicas share a node:\n%s", pods)
		}
	}
	change := func(old, replacement string) func(*testing.T) {
		return func(t *testing.T) {
			defer w.watchLookups(t, controlPlane, worker)()
			w.edit(t, old, replacement)
			w.apply(t)
			w.unchanged(t)
			apart(t)
		}
	}
	tell(t, []chapter{
		{"install", func(t *testing.T) {
			w.apply(t)
			apart(t)
		}},
		{"reboot", func(t *testing.T) {
			w.mustRun(t, "reboot", "-yes", w.inventory)
			apart(t)
			// With -retry=1, nslookup sends each query only once.
			w.create(t, onEachNode("client", `[sh, -c, "while sleep 0.2; do nslookup -type=a -retry=1 kubernetes.default.svc.cluster.local. | grep -q '10.96.0.1$' && echo ok || echo lost $(date +%T); done"]`))
			w.awaitWorkloads(t, "default", "daemonset/client")
		}},
		{"turn on per_node", change("per_node  = false", "per_node = true")},
		{"change the Corefile", change("dns {", "dns {\n  plugins = \"rewrite name a.example b.example\"")},
		{"change it with a cordoned node", func(t *testing.T) {
			defer w.watchLookups(t, controlPlane, worker)()
			w.mustKubectl(t, "cordon", worker)
			w.edit(t, "b.example", "c.example")
			w.apply(t)
			w.mustKubectl(t, "uncordon", worker)
			apart(t)
			w.unchanged(t)
		}},
		{"silent node", func(t *testing.T) {
			defer w.watchLookups(t, controlPlane)()
			if err := w.lab.Cut(t.Context(), worker); err != nil {
				t.Fatal(err)
			}
			const ready, there = `{.status.conditions[?(@.type=="Ready")].status}`, "--field-selector=spec.nodeName=" + worker
			w.awaitDNSPods(t, "Kubernetes notices the loss", ready, "FalseFalse", there)
			if err := w.lab.Heal(t.Context(), worker); err != nil {
				t.Fatal(err)
			}
			w.awaitDNSPods(t, "the node is back", ready, "TrueTrue", there)
		}},
		{"reboot with per_node", func(t *testing.T) {
			defer w.watchLookups(t, controlPlane)()
			w.mustRun(t, "reboot", "-yes", "-limit", worker, w.inventory)
			w.unchanged(t)
			apart(t)
		}},
		{"turn off per_node, with more replicas than nodes", change("per_node = true", "replicas = 3")},
		{"remove the worker", func(t *testing.T) {
			defer w.watchLookups(t, controlPlane)()
			w.edit(t, "replicas = 3", "")
			_, rest := w.without(t, worker)
			w.write(t, rest)
			w.apply(t)
			w.unchanged(t)
		}},
	})
}

// awaitDNSPods waits until the concatenation of a field of CoreDNS's pods has the wanted value.
func (w *world) awaitDNSPods(t *testing.T, what, field, want string, flags ...string) {
	t.Helper()
	eventually(t, 2*time.Minute, what, func() string {
		get := []string{"-n", "kube-system", "get", "pods", "-l", "k8s-app=kube-dns", "-o", "jsonpath={range .items[*]}" + field + "{end}"}
		if got := w.mustKubectl(t, append(get, flags...)...); got != want {
			return fmt.Sprintf("%s is %q", field, got)
		}
		return ""
	})
}

// watchLookups returns a function that checks that the clients on the nodes have lost no lookup meanwhile.
func (w *world) watchLookups(t *testing.T, nodes ...string) func() {
	t.Helper()
	clients, seen := podsByNode(t, w, "client"), map[string]string{}
	// results includes the lookup that is in flight.
	results := func(node string) (log string) {
		before := w.mustKubectl(t, "logs", clients[node].name)
		eventually(t, time.Minute, "another lookup on "+node, func() string {
			if log = w.mustKubectl(t, "logs", clients[node].name); log == before {
				return "no new result"
			}
			return ""
		})
		return log
	}
	for _, node := range nodes {
		seen[node] = results(node)
	}
	return func() {
		for _, node := range nodes {
			log := strings.TrimPrefix(results(node), seen[node])
			if t.Logf("%s: %d lookups succeeded", node, strings.Count(log, "ok")); strings.Contains(log, "lost") {
				t.Errorf("%s: %s", node, strings.Fields(strings.ReplaceAll(log, "ok", "")))
			}
		}
	}
}
