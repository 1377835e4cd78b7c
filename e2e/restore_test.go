package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

// TestRestore restores one cluster in three situations: an unwanted change, a lost quorum, and the
// loss of all machines.
func TestRestore(t *testing.T) {
	partOf(t, "operations")
	w := newRecoveryWorld(t, "e2e-restore", "hosts")
	_, fewer := w.without(t, "hengshan")
	w.write(t, fewer)
	has := func(t *testing.T, want string) {
		t.Helper()
		if got := w.mustKubectl(t, "get", "configmaps", "-l", "story", "-o", "name"); got != want {
			t.Errorf("objects: %q, want %q", got, want)
		}
	}
	create := func(t *testing.T, name string) {
		t.Helper()
		w.create(t, "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: "+name+", labels: {story: told}}\n")
	}
	// The function follows checks that controllers, schedulers and kubelets still react to changes
	// after a restore. They would miss changes if the restored etcd had a lower revision than the
	// last one they saw.
	follows := func(t *testing.T) {
		t.Helper()
		w.mustKubectl(t, "rollout", "restart", "-n", "kube-system", "deployment/coredns")
		w.mustKubectl(t, "rollout", "status", "-n", "kube-system", "deployment/coredns", "--timeout=2m", "--request-timeout=0")
	}
	// The function says waits until `kinstall status` exits with the given code and prints the
	// given text in its first line.
	says := func(t *testing.T, code int, first string) {
		t.Helper()
		eventually(t, 2*time.Minute, "status says "+first, func() string {
			r := w.run(t, "status", w.inventory)
			if line, _, _ := strings.Cut(r.stdout, "\n"); r.code != code || !strings.Contains(line, first) {
				return r.String()
			}
			return ""
		})
	}
	tell(t, []chapter{
		{"a healthy cluster", func(t *testing.T) {
			w.apply(t)
			says(t, 0, "healthy: ")
			create(t, "before")
		}},
		{"its leader keeps snapshots", func(t *testing.T) {
			kept := ""
			for _, host := range masters {
				kept += w.ssh(t, host, "rm -f /var/lib/etcd-backups/*; systemctl start kinstall-backup && ls /var/lib/etcd-backups") // delete old snapshots first, because the timer may already have taken one
			}
			if strings.Count(kept, ".db") != 1 {
				t.Errorf("snapshots: %s", kept)
			}
		}},
		{"a backup is restored", func(t *testing.T) {
			w.recoveryStep(t, 0, `kinstall backup lab.hcl -out wuxia.backup`)
			create(t, "later")
			w.recoveryStep(t, 0, `kinstall restore lab.hcl wuxia.backup -out restore.plan`)
			recoverySays(t, w.recoveryStep(t, 0, `kinstall explain restore.plan emei/etcd-restore:/var/lib/etcd`), "member.before-")
			has(t, "configmap/before\nconfigmap/later")
			w.recoveryStep(t, 0, `kinstall restore lab.hcl wuxia.backup`)
			has(t, "configmap/before")
			w.settles(t, time.Minute, "after the restore")
			says(t, 0, "healthy: ")
		}},
		{"the restore is undone", func(t *testing.T) {
			create(t, "meanwhile")
			w.recoveryStep(t, 0, `kinstall restore lab.hcl -undo`)
			has(t, "configmap/before\nconfigmap/later")
			// Allow more time than fact.Settling. The restore and the undo have each restarted the
			// components. kinstall reports a component as crashing if it restarted twice within
			// fact.Settling.
			w.settles(t, 2*fact.Settling, "after the undo")
			says(t, 0, "healthy: ")
			follows(t)
		}},
		{"that is undone, too, while etcd is down", func(t *testing.T) {
			for _, host := range masters {
				w.ssh(t, host, "systemctl stop etcd")
			}
			w.recoveryStep(t, 0, `kinstall restore lab.hcl -undo`)
			has(t, "configmap/before\nconfigmap/meanwhile")
			w.settles(t, 2*fact.Settling, "after the second undo")
			says(t, 0, "healthy: ")
			follows(t)
		}},
		{"one of three control-plane nodes is left", func(t *testing.T) {
			create(t, "written-last")
			for _, host := range []string{"wudang", "emei"} {
				if err := w.lab.Stop(t.Context(), host); err != nil {
					t.Fatal(err)
				}
			}
			says(t, 4, "etcd has no quorum")
			_, rest := w.without(t, "wudang")
			w.write(t, rest)
			_, rest = w.without(t, "emei")
			w.write(t, rest)
			w.recoveryStep(t, 0, `kinstall restore lab.hcl -from shaolin`)
			has(t, "configmap/before\nconfigmap/meanwhile\nconfigmap/written-last")
			w.recoveryStep(t, 0, `kinstall apply lab.hcl -forget wudang,emei`)
			w.settles(t, 2*fact.Settling, "without the lost control-plane nodes")
			says(t, 0, "healthy: ")
		}},
		{"all machines are gone", func(t *testing.T) {
			w.recoveryStep(t, 0, `kinstall restore -unpack restored wuxia.backup`)
			if err := w.lab.Down(t.Context()); err != nil {
				t.Fatal(err)
			}
			dir := filepath.Join(w.dir, "restored", "inventory")
			w.inventory, w.kubeconfig = filepath.Join(dir, filepath.Base(w.inventory)), ""
			if err := os.Link(filepath.Join(w.dir, toolboxFile), filepath.Join(dir, toolboxFile)); err != nil && !os.IsExist(err) {
				t.Fatal(err)
			}
			for _, last := range []string{"1", "2", "3", "4"} {
				w.edit(t, `"10.88.0.1`+last+`"`, `"10.88.0.2`+last+`"`)
			}
			if err := w.lab.Up(t.Context(), w.machines(t)); err != nil {
				t.Fatal(err)
			}
			w.recoveryStep(t, 0, `kinstall restore restored/inventory/lab.hcl wuxia.backup`)
			has(t, "configmap/before")
			w.settles(t, 2*time.Minute, "on new machines")
			says(t, 0, "healthy: ")
		}},
	})
}
