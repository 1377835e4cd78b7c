package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

const songshan = `
host "songshan" {
  address = "10.89.0.12"
  roles   = ["worker"]
}
`

// TestHostsAndVersions is a short version of TestHosts and TestUpgrade. It adds a worker, upgrades
// both hosts by one minor version, undoes the upgrade, and removes the worker.
func TestHostsAndVersions(t *testing.T) {
	partOf(t, "changes")
	buildPrevious(t)
	w := newWorld(t, "e2e-living", kubernetes("single")...)
	previous, next := components.PreviousKubernetes, components.Default().Kubernetes
	w.edit(t, fmt.Sprintf("%q", next), fmt.Sprintf("%q", previous))
	w.pinPreviousEtcd(t)
	nodes := func(t *testing.T, version string, want ...string) {
		t.Helper()
		var found []string
		for line := range strings.SplitSeq(w.mustKubectl(t, "get", "nodes", "--no-headers"), "\n") {
			if f := strings.Fields(line); len(f) == 5 && f[1] == "Ready" && f[4] == "v"+version {
				found = append(found, f[0])
			}
		}
		if strings.Join(found, " ") != strings.Join(want, " ") {
			t.Errorf("nodes that are Ready with %s: %v, not %v", version, found, want)
		}
		w.unchanged(t)
	}
	applied := func(t *testing.T, what string) {
		t.Helper()
		t.Logf("%s: %s", what, w.apply(t).elapsed.Round(100*time.Millisecond))
	}
	tell(t, []chapter{
		{"a host with everything", func(t *testing.T) {
			applied(t, "installed")
			nodes(t, previous, "taishan")
		}},
		{"a worker comes", func(t *testing.T) {
			w.edit(t, "host \"taishan\"", songshan+"host \"taishan\"")
			if err := w.lab.Up(t.Context(), w.machines(t)); err != nil {
				t.Fatal(err)
			}
			pids := w.ssh(t, "taishan", "pidof etcd kube-apiserver kubelet containerd")
			applied(t, "added")
			if now := w.ssh(t, "taishan", "pidof etcd kube-apiserver kubelet containerd"); now != pids {
				t.Errorf("components of the other host were restarted: %s, then %s", pids, now)
			}
			nodes(t, previous, "songshan", "taishan")
		}},
		{"a worker has no power, and is skipped", func(t *testing.T) {
			if err := w.lab.Stop(t.Context(), "songshan"); err != nil {
				t.Fatal(err)
			}
			// The DaemonSet's pod for the worker can't start, and the add-on's check must ignore it.
			w.put(t, "agent.yaml", []byte(onEachNode("agent", `[sleep, "100000"]`)), 0o644)
			const agent = "addon \"agent\" {\n  manifests = [\"agent.yaml\"]\n}\n\n"
			w.edit(t, `host "taishan"`, agent+`host "taishan"`)
			const setting = "    maxPods = 42\n"
			w.edit(t, "    failSwapOn   = false\n", "    failSwapOn   = false\n"+setting)
			r := w.run(t, "apply", "-yes", w.inventory)
			if r.code != 4 || !strings.Contains(r.stderr, "-skip-unreachable") {
				t.Errorf("without a word about it: %s", r)
			}
			capacity := func(node, want string) {
				t.Helper()
				eventually(t, time.Minute, "pods that "+node+" has room for", func() string {
					if pods := w.mustKubectl(t, "get", "node", node, "-o", "jsonpath={.status.capacity.pods}"); pods != want {
						return "room for " + pods
					}
					return ""
				})
			}
			capacity("taishan", "110")
			r = w.run(t, "apply", "-yes", "-skip-unreachable", w.inventory)
			t.Logf("without the worker: %s", r.elapsed.Round(100*time.Millisecond))
			if r.code != 0 || !strings.Contains(r.stdout, "songshan") || !strings.Contains(r.stdout, "# skipped: these hosts are unreachable") {
				t.Errorf("%s", r)
			}
			capacity("taishan", "42")
			capacity("songshan", "110")
			if r := w.run(t, "plan", "-detailed-exitcode", w.inventory); r.code != 4 {
				t.Errorf("a plan forgets the skipped host: %s", r)
			}

			if err := w.lab.Start(t.Context(), "songshan"); err != nil {
				t.Fatal(err)
			}
			w.edit(t, agent, "")
			applied(t, "with it again")
			capacity("songshan", "42")
			nodes(t, previous, "songshan", "taishan")
		}},
		{"a minor version more", func(t *testing.T) {
			w.edit(t, fmt.Sprintf("%q", previous), fmt.Sprintf("%q", next))
			if r := w.run(t, "plan", w.inventory); !strings.Contains(r.stdout, "# Upgrade of Kubernetes "+previous+" → "+next) {
				t.Errorf("the plan: %s", r)
			}
			applied(t, "upgraded")
			nodes(t, next, "songshan", "taishan")
			if crashed := w.ssh(t, "taishan", "grep -r 'address already in use' /var/log/pods || true"); crashed != "" {
				t.Errorf("the new kubelet started pods before the old ones had stopped:\n%s", crashed)
			}
			if cordoned := w.mustKubectl(t, "get", "nodes", "-o", "jsonpath={.items[*].spec.unschedulable}"); cordoned != "" {
				t.Errorf("nodes are still cordoned: %s", cordoned)
			}
		}},
		{"the upgrade is undone", func(t *testing.T) {
			w.mustKubectl(t, "create", "configmap", "after-the-upgrade")
			w.edit(t, fmt.Sprintf("%q", next), fmt.Sprintf("%q", previous))
			applied(t, "downgraded")
			nodes(t, previous, "songshan", "taishan")
			w.mustKubectl(t, "get", "configmap", "after-the-upgrade")
		}},
		{"a pool has settings of its own, and a host in it", func(t *testing.T) {
			const alone, pool = "  pool    = \"spare\"\n\n  kubelet {\n    settings = { containerLogMaxFiles = 8 }\n  }\n", `
pool "spare" {
  labels = { tier = "spare", disk = "hdd" }
  taints = ["tier=spare:PreferNoSchedule"]

  kubelet {
    settings = { maxPods = 30, containerLogMaxFiles = 7 }
  }
}
`
			pooled := strings.Replace(songshan, "[\"worker\"]\n", "[\"worker\"]\n"+alone, 1)
			w.edit(t, songshan, pool+pooled)
			kubelets := func() (pids [2]string) {
				for i, host := range []string{"songshan", "taishan"} {
					pids[i] = w.ssh(t, host, "pidof kubelet")
				}
				return pids
			}
			has := func(node string, settings ...string) {
				t.Helper()
				config := w.mustKubectl(t, "get", "--raw", "/api/v1/nodes/"+node+"/proxy/configz")
				for _, setting := range settings {
					if !strings.Contains(config, setting) {
						t.Errorf("the kubelet of %s does not have %s: %s", node, setting, config)
					}
				}
			}
			before := kubelets()
			applied(t, "a pool of the worker")
			has("songshan", `"maxPods":30`, `"containerLogMaxFiles":8`)
			has("taishan", `"maxPods":42`, `"containerLogMaxFiles":5`)
			// A node may keep a taint for a moment after its kubelet restarts.
			eventually(t, 20*time.Second, "label and taint of the worker's node", func() string {
				node := w.mustKubectl(t, "get", "node", "songshan", "-o", `jsonpath={.metadata.labels.tier} {.metadata.labels.disk} {.spec.taints[*].key}={.spec.taints[*].value}:{.spec.taints[*].effect}`)
				if node != "spare hdd tier=spare:PreferNoSchedule" {
					return node
				}
				return ""
			})
			if now := kubelets(); now[0] == before[0] || now[1] != before[1] {
				t.Errorf("kubelets of the pool's host and of the other: %s, then %s", before, now)
			}

			w.edit(t, "maxPods = 30", "maxPods = 31")
			before = kubelets()
			applied(t, "another value in the pool")
			has("songshan", `"maxPods":31`, `"containerLogMaxFiles":8`)
			if now := kubelets(); now[0] == before[0] || now[1] != before[1] {
				t.Errorf("kubelets of the pool's host and of the other: %s, then %s", before, now)
			}
			w.unchanged(t)
			w.edit(t, strings.Replace(pool, "maxPods = 30", "maxPods = 31", 1)+pooled, songshan)
		}},
		{"the worker leaves", func(t *testing.T) {
			w.edit(t, songshan, "")
			applied(t, "removed")
			nodes(t, previous, "taishan")
			if left := w.ssh(t, "songshan", "pidof kubelet kube-proxy containerd || true; ls /usr/local/bin/kubelet /etc/kubernetes/kubelet.conf 2>/dev/null || true"); left != "" {
				t.Errorf("left on the worker: %s", left)
			}
		}},
	})
}
