package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan/inventory"
)

// TestAvailabilityStarter installs the inventory that `kinstall init` writes, and cuts the power of
// each machine, one at a time.
func TestAvailabilityStarter(t *testing.T) {
	partOf(t, "availability")
	w := starterWorld(t)
	if r := w.mustRun(t, "validate", w.inventory); strings.Contains(r.stderr, "Single point of failure") {
		t.Errorf("validate: %s", r)
	}
	t.Logf("installed: %s", w.apply(t).elapsed.Round(time.Second))
	w.create(t, onEachNode("client", `[sleep, "1000000"]`))
	inv := w.load(t)
	eventually(t, time.Minute, "a client and a CoreDNS pod on each node", func() string {
		clients := w.mustKubectl(t, "get", "daemonset", "client", "-o", "jsonpath={.status.numberReady}")
		dns := nodesOfPods(w.mustKubectl(t, "get", "pods", "-n", "kube-system", "-l", "k8s-app=kube-dns", "-o", podsOfNodes))
		if clients != fmt.Sprint(len(inv.Hosts)) || len(dns) != len(inv.Hosts) {
			return fmt.Sprintf("%s clients, CoreDNS: %v", clients, dns)
		}
		return ""
	})
	clients := podsByNode(t, w, "client")
	var story []chapter
	for _, host := range inv.Hosts {
		story = append(story, chapter{"power of " + host.Name, func(t *testing.T) { survivesLossOf(t, w, inv, host, clients) }})
	}
	story = append(story, chapter{"nothing to repair", func(t *testing.T) { w.settles(t, 2*time.Minute, "when all machines are back") }})
	tell(t, story)
}

// starterWorld boots machines for the output of `kinstall init`. It changes only the addresses and
// the settings that the lab needs.
func starterWorld(t *testing.T) *world {
	t.Helper()
	needLab(t)
	shared, err := prepared()
	if err != nil {
		t.Fatal(err)
	}
	inMirror(t, (*components.Builder).BuildKubeRouter)
	file := filepath.Join(t.TempDir(), "inventory.hcl")
	if out, err := exec.Command(shared.kinstall, "init", file).CombinedOutput(); err != nil {
		t.Fatalf("kinstall init: %v\n%s", err, out)
	}
	text := strings.ReplaceAll(string(overlay(t, file, "testdata/examples.hcl", operatorPart, containersPart, nodesPart)), "192.0.2.", "10.88.0.")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, "availability-starter", file)
	w.edit(t, "policies = true", fmt.Sprintf("policies = true\n  policies_version = %q", components.Default().KubeRouter))
	return w
}

// survivesLossOf cuts the power of one machine, checks the rest of the cluster, and starts the
// machine again. The argument "clients" maps each node to a pod in which the test can run DNS
// queries.
func survivesLossOf(t *testing.T, w *world, inv *inventory.Inventory, lost inventory.Host, clients map[string]pod) {
	// Use the default kubeconfig context, unless the lost node is the cluster's endpoint. In that
	// case, use the context of another control-plane node, as the documentation advises.
	context, isEndpoint := inv.Cluster.Name, lost.Address == inv.Cluster.Endpoint.Address
	if isEndpoint {
		context += "@" + inv.With(inventory.RoleMaster)[1].Name
	}
	kubectl := func(args ...string) result { return w.kubectl(t, append([]string{"--context", context}, args...)...) }
	// await polls a field of a Kubernetes object until accept() returns true for its value.
	await := func(what, namespace, object, field string, accept func(string) bool) (value string) {
		t.Helper()
		eventually(t, 2*time.Minute, what, func() string {
			r := kubectl("get", "-n", namespace, object, "-o", "jsonpath="+field)
			if value = r.stdout; r.code != 0 || !accept(value) {
				return r.String()
			}
			return ""
		})
		return value
	}
	const ready = `{.status.conditions[?(@.type=="Ready")].status} {.status.conditions[?(@.type=="Ready")].lastTransitionTime}`
	isReady := func(s string) bool { return strings.HasPrefix(s, "True ") }
	others := slices.DeleteFunc(inv.Nodes(), func(h *inventory.Host) bool { return h.Name == lost.Name })
	readySince := map[string]string{}
	for _, h := range others {
		readySince[h.Name] = await(h.Name+" is Ready", "default", "node/"+h.Name, ready, isReady)
	}

	if err := w.lab.Stop(t.Context(), lost.Name); err != nil {
		t.Fatal(err)
	}
	cut := time.Now()
	afterCut := func(s string) bool { return after(s, cut) }
	eventually(t, 30*time.Second, "the API accepts writes", func() string {
		if r := kubectl("annotate", "--overwrite", "namespace", "default", "lost="+lost.Name); r.code != 0 {
			return r.String()
		}
		return ""
	})
	t.Logf("context %s accepts writes after %s", context, time.Since(cut).Round(100*time.Millisecond))
	for _, leader := range []string{"kube-controller-manager", "kube-scheduler"} {
		await(leader+" has a leader", "kube-system", "lease/"+leader, "{.spec.renewTime}", afterCut)
	}
	for _, h := range others {
		// A node stays Ready as long as it renews its lease.
		await(h.Name+" renews its lease", "kube-node-lease", "lease/"+h.Name, "{.spec.renewTime}", afterCut)
	}
	worker := others[len(others)-1].Name
	eventually(t, 90*time.Second, "a pod on "+worker+" resolves names", func() string {
		if r := kubectl("exec", clients[worker].name, "--", "nslookup", "-type=a", "kubernetes.default.svc.cluster.local"); r.code != 0 {
			return r.String()
		}
		return ""
	})
	if isEndpoint { // Kubernetes needs 50 seconds to mark a node as lost, so check this for only one node.
		await(lost.Name+" is marked as lost", "default", "node/"+lost.Name, ready, func(s string) bool { return !isReady(s) })
	}

	if err := w.lab.Start(t.Context(), lost.Name); err != nil {
		t.Fatal(err)
	}
	await(lost.Name+" is Ready again", "default", "node/"+lost.Name,
		`{.status.conditions[?(@.type=="Ready")].status} {.status.conditions[?(@.type=="Ready")].lastHeartbeatTime}`,
		func(s string) bool { return isReady(s) && afterCut(strings.TrimPrefix(s, "True ")) })
	if lost.Has(inventory.RoleMaster) {
		eventually(t, 2*time.Minute, "the context of "+lost.Name+" works", func() string {
			if r := w.kubectl(t, "--context", inv.Cluster.Name+"@"+lost.Name, "get", "--raw", "/readyz"); r.stdout != "ok" {
				return r.String()
			}
			return ""
		})
	}
	for _, h := range others {
		if now := await(h.Name+" is Ready", "default", "node/"+h.Name, ready, isReady); now != readySince[h.Name] {
			t.Errorf("%s did not stay Ready: its condition was %q and is %q", h.Name, readySince[h.Name], now)
		}
	}
}
