package e2e

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
)

// quickExample is the example inventory that every test run installs. The other examples run only
// with `make test-examples` or `make test-all`.
const quickExample = "single"

// exampleVariables shrinks large examples, so that they fit on one machine.
var exampleVariables = map[string]map[string]string{
	"large": {"workers": "2"}, // instead of 24 workers
}

// TestExamples installs each example inventory on machines with the addresses that it specifies. A
// second plan and apply must change nothing.
//
// The test merges testdata/examples.hcl and the settings that sandboxed machines need into a copy
// of each example. The example lab.hcl already has these settings and is used as it is.
func TestExamples(t *testing.T) {
	var files []string
	for _, pattern := range []string{"../inventories/*.hcl", "../inventories/*/*.hcl"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, found...)
	}
	for _, file := range files {
		if strings.HasSuffix(file, ".lock.hcl") { // skip a lock file that an earlier run of the example left
			continue
		}
		name := strings.TrimSuffix(filepath.Base(file), ".hcl")
		if dir := filepath.Base(filepath.Dir(file)); dir != "inventories" {
			name = dir
		}
		t.Run(name, func(t *testing.T) {
			if name != quickExample {
				partOf(t, "examples")
			}
			for variable, value := range exampleVariables[name] {
				t.Setenv("KINSTALL_VAR_"+variable, value)
			}
			if name != "lab" {
				text := overlay(t, file, "testdata/examples.hcl", containersPart, nodesPart)
				// The copy must still find the files that the example reads.
				dir, err := filepath.Abs(filepath.Dir(file))
				if err != nil {
					t.Fatal(err)
				}
				text = bytes.ReplaceAll(text, []byte(`file("machines.yaml")`), []byte(`file("`+dir+`/machines.yaml")`))
				file = filepath.Join(t.TempDir(), "inventory.hcl")
				if err := os.WriteFile(file, text, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			applyTwice(t, newWorld(t, "e2e-examples", file))
		})
	}
}

// applyTwice installs a cluster and waits until all nodes are Ready. A plan and a second apply must
// then find no changes.
func applyTwice(t *testing.T, w *world) {
	t.Setenv("HOME", t.TempDir())
	inv := w.load(t)
	w.grantAccess(t, inv)
	w.mustRun(t, "validate", w.inventory)
	t.Logf("%d hosts, installed: %s", len(inv.Hosts), w.apply(t).elapsed.Round(100*time.Millisecond))
	nodes := map[string]string{}
	for _, host := range inv.Hosts {
		if host.IsNode() {
			nodes[host.Name] = host.Address.String()
		}
		if host.Has(inventory.RoleMaster) {
			// Point kubectl at a control-plane node. Real users would add the endpoint's name to
			// their DNS, but the lab has no DNS.
			w.mustKubectl(t, "config", "set-cluster", inv.Cluster.Name, "--server", "https://"+net.JoinHostPort(host.Address.String(), "6443"))
		}
	}
	if inv.Network.Kind == inventory.NetworkExternal {
		// The example expects the network to route pod subnets, so add those routes to the lab.
		for host, subnet := range podCIDRs(t, w) {
			w.ssh(t, host, simplestNetwork(subnet))
			if r := w.exec(t, "ip", "route", "add", subnet, "via", nodes[host]); r.code != 0 {
				t.Fatal(r)
			}
		}
		w.settles(t, 3*time.Minute, "when pods have a network")
	}
	eventually(t, 2*time.Minute, "all nodes are Ready", func() string {
		r := w.kubectl(t, "get", "nodes", "--no-headers")
		if strings.Count(r.stdout, " Ready ") != len(nodes) {
			return r.String()
		}
		return ""
	})
	w.unchanged(t)
	if r := w.apply(t); !strings.Contains(r.stdout, "No changes") {
		t.Errorf("a second apply: %s", r)
	}
}
