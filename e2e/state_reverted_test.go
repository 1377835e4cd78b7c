package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// offline turns machines off together, acts on their disks, and starts them again.
func (w *world) offline(t *testing.T, act func(context.Context, string) error, machines ...string) {
	t.Helper()
	for _, do := range []func(context.Context, string) error{w.lab.Stop, act, w.lab.Start} {
		var errs []error
		for _, machine := range machines {
			errs = append(errs, do(t.Context(), machine))
		}
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
}

// reports waits until status prints each text and exits with 1, or, without texts, until it exits with 0.
func (w *world) reports(t *testing.T, texts ...string) (said string) {
	t.Helper()
	eventually(t, 2*time.Minute, fmt.Sprintf("status reports %q", texts), func() string {
		r := w.run(t, "status", w.inventory)
		said = oneLine(r.stdout + r.stderr)
		for _, text := range texts {
			if !strings.Contains(said, text) {
				return r.String()
			}
		}
		if r.code != min(1, len(texts)) {
			return r.String()
		}
		return ""
	})
	t.Log(said)
	return said
}

// comesForward applies the inventory, and checks that a new pod starts on each node.
func (w *world) comesForward(t *testing.T) {
	t.Helper()
	t.Log(w.apply(t))
	w.create(t, webServers("DaemonSet", "new", "new", "", "tolerations: [{operator: Exists}]"))
	w.awaitWorkloads(t, "default", "daemonset/new")
	w.mustKubectl(t, "delete", "daemonset/new", "service/new")
	w.settles(t, 3*time.Minute, "after the apply")
}

func currentVersion() []string {
	return []string{fmt.Sprintf("%q", components.PreviousKubernetes), fmt.Sprintf("%q", components.Default().Kubernetes)}
}

// TestStateReverted reverts the disks of a control-plane node and a worker, as a hypervisor does.
func TestStateReverted(t *testing.T) {
	partOf(t, "states")
	w := newServiceWorld(t, "e2e-reverted", nil, append(currentVersion(), `, kunlun = "22", taishan = "23"`, "")...)
	w.apply(t)
	w.offline(t, w.lab.Snapshot, "shaolin", "huashan")
	w.reports(t)
	var restore string
	tell(t, []chapter{
		{"the only control-plane node", func(t *testing.T) {
			var maps strings.Builder
			for i := range 1500 {
				fmt.Fprintf(&maps, "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: lost-%d}}\n", i)
			}
			w.create(t, maps.String()+webServers("Deployment", "lost", "lost", "", ""))
			w.awaitWorkloads(t, "default", "deployment/lost")
			w.offline(t, w.lab.Revert, "shaolin")
			restore = etcdCommand(t, w.reports(t, "the control plane went back in time", "default/lost-"), "kinstall restore")
			w.comesForward(t)
		}},
		{"the same across a rotation", func(t *testing.T) {
			w.mustRun(t, "rotate", "-yes", w.inventory, "kubernetes")
			w.kubeconfig = ""
			w.offline(t, w.lab.Revert, "shaolin")
			keys := w.keyFiles(t)
			for message, from := range map[string]*world{"is newer than the cluster's copy": w, "leave the host as it is": w.checkout(t, "inventory.hcl")} {
				if r := from.run(t, "recover", from.inventory); r.code != 1 || !strings.Contains(r.stderr, message) || w.keyFiles(t) != keys {
					t.Fatalf("want %q, and no change: %s", message, r)
				}
			}
			w.reports(t, "shaolin: went back in time: it is older than pki/")
			w.comesForward(t)
		}},
		{"a worker across a rotation", func(t *testing.T) {
			w.offline(t, w.lab.Revert, "huashan")
			w.reports(t, "huashan: went back in time")
			w.comesForward(t)
		}},
		{"all machines across a rotation", func(t *testing.T) {
			w.offline(t, w.lab.Revert, "shaolin", "huashan")
			w.reports(t, "shaolin, huashan: went back in time")
			w.comesForward(t)
		}},
		{"the restore in the hint keeps the data", func(t *testing.T) {
			w.mustKubectl(t, "create", "configmap", "precious")
			w.shell(t, restore+" -yes -clear")
			w.mustKubectl(t, "get", "configmap/precious")
		}},
	})
}

// TestStateRevertedMember reverts one of three control-plane nodes to before a change of the inventory,
// and then two to before an upgrade.
func TestStateRevertedMember(t *testing.T) {
	partOf(t, "states")
	w := newServiceWorld(t, "e2e-member", nil, `, kunlun = "22", taishan = "23"`, "", `shaolin = "11"`, `shaolin = "11", wudang = "12", emei = "13"`)
	w.apply(t)
	w.offline(t, w.lab.Snapshot, "shaolin")
	w.reports(t)
	w.edit(t, "dns {", "scheduler {\nargs = { v = \"3\" }\n}\ndns {")
	w.apply(t)
	w.offline(t, w.lab.Revert, "shaolin")
	w.reports(t, "shaolin: went back in time: its disk lacks the changes of your apply", "unless its etcd member crashes")
	// The member crashes, unless a new leader has sent it the log. Status may be too early to see that.
	if r := w.run(t, "apply", "-yes", w.inventory); r.code != 0 {
		replace := etcdCommand(t, w.reports(t, "replace this member"), "systemctl stop etcd")
		etcdSays(t, oneLine(r.stdout+r.stderr), replace)
		w.ssh(t, "shaolin", replace)
	} else {
		t.Log(r)
	}
	w.comesForward(t)

	w.offline(t, w.lab.Snapshot, "shaolin", "wudang")
	w.reports(t)
	w.edit(t, components.PreviousKubernetes, components.Default().Kubernetes)
	w.edit(t, w.load(t).Etcd.Version, components.Default().Etcd)
	w.apply(t)
	w.mustKubectl(t, "create", "configmap", "precious")
	w.offline(t, w.lab.Revert, "shaolin", "wudang")
	w.reports(t, "can outvote emei")
	etcdSays(t, w.run(t, "plan", "-limit", "emei", w.inventory).String(), "can outvote emei")
	etcdSays(t, w.run(t, "reboot", "-yes", "-limit", "emei", w.inventory).String(), "can outvote emei")
	hint := w.hintOf(t, "etcd-majority-reverted")
	w.ssh(t, "emei", etcdCommand(t, hint, "systemctl stop"))
	w.shell(t, etcdCommand(t, hint, "kinstall restore")+" -yes -clear")
	w.mustKubectl(t, "get", "configmap/precious")
	w.comesForward(t)
}
