package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
)

// hintOf waits until the plan has a problem with the code, and returns its hint.
func (w *world) hintOf(t *testing.T, code string) (hint string) {
	t.Helper()
	eventually(t, 30*time.Second, "the plan reports "+code, func() string {
		r := w.run(t, "plan", "-json", w.inventory)
		var doc render.Document
		if err := json.Unmarshal([]byte(r.stdout), &doc); err != nil {
			return r.String()
		}
		for _, p := range doc.Problems {
			if hint = p.Hint; p.Code == code {
				t.Log(doc.Problems)
				return ""
			}
		}
		return string(must(json.Marshal(doc.Problems)))
	})
	return hint
}

// lose powers a machine off, and removes it from the inventory.
func (w *world) lose(t *testing.T, host string) {
	t.Helper()
	if err := w.lab.Stop(t.Context(), host); err != nil {
		t.Fatal(err)
	}
	_, rest := w.without(t, host)
	w.write(t, rest)
}

// foundOtherEtcd is a script that stops etcd, and turns its data into a cluster with only this member.
// That cluster has the higher revision, so kinstall prefers its answers.
const foundOtherEtcd = etcdTestCtl + `snapshot save /root/other.db && systemctl stop etcd && rm -r /var/lib/etcd/member &&
url=https://$(hostname -I | cut -d' ' -f1):2380 &&
etcdutl snapshot restore /root/other.db --bump-revision 1000 --mark-compacted --data-dir /root/other --name $(hostname) --initial-cluster $(hostname)=$url --initial-advertise-peer-urls $url &&
chown -R etcd: /root/other && mv /root/other/member /var/lib/etcd/`

// TestOperationsEtcdHints follows the hints that move or replace etcd's data. The data must survive.
func TestOperationsEtcdHints(t *testing.T) {
	partOf(t, "operations")
	withFlannel(t)
	w := newWorld(t, "e2e-etcd-hints", "testdata/etcd.hcl", operatorPart, containersPart)
	const start, wipe = "systemctl reset-failed etcd; systemctl start --no-block etcd", "systemctl stop etcd; rm -r /var/lib/etcd/member*"
	has := func(t *testing.T, host, want string) {
		t.Helper()
		if got := w.ssh(t, host, etcdTestCtl+"get --print-value-only precious"); got != want {
			t.Fatalf("%s has %q, want %q", host, got, want)
		}
		w.etcdHealthy(t)
	}
	moveAside := func(t *testing.T, host, code string) {
		t.Helper()
		_, command, _ := strings.Cut(w.hintOf(t, code), "\n")
		w.ssh(t, host, command+" && test -d /var/lib/etcd/member.old/wal")
	}
	restoreFrom := func(t *testing.T, code string) {
		t.Helper()
		w.shell(t, strings.Replace(etcdCommand(t, w.hintOf(t, code), "kinstall restore"), "FILE", w.inventory, 1)+" -yes -clear")
	}
	w.apply(t)
	w.ssh(t, "emei", etcdTestCtl+"put precious first")
	tell(t, []chapter{
		{"a member has the data of another cluster", func(t *testing.T) {
			w.ssh(t, "emei", foundOtherEtcd)
			moveAside(t, "emei", "etcd-foreign-data")
			w.apply(t)
			has(t, "emei", "first")
		}},
		{"a member runs an earlier cluster", func(t *testing.T) {
			w.ssh(t, "shaolin", foundOtherEtcd+" && systemctl start etcd")
			etcdSays(t, w.hintOf(t, "etcd-data-lost"), "restore nothing yet")
			moveAside(t, "shaolin", "etcd-earlier-cluster")
			w.apply(t)
			has(t, "shaolin", "first")
		}},
		{"the earlier cluster is the right one", func(t *testing.T) {
			w.ssh(t, "shaolin", foundOtherEtcd+" && systemctl start etcd && "+etcdTestCtl+"put precious second")
			restoreFrom(t, "etcd-earlier-cluster")
			has(t, "emei", "second")
		}},
		{"only the snapshots survive a reinstallation", func(t *testing.T) {
			hosts := []string{"shaolin", "wudang", "emei"}
			for _, host := range hosts {
				w.ssh(t, host, etcdTestBackup)
			}
			w.ssh(t, "emei", "systemctl stop flanneld; ip link delete flannel.1")
			for _, host := range hosts {
				w.ssh(t, host, wipe+" /var/lib/kinstall/state.json")
			}
			hint := w.hintOf(t, "etcd-only-snapshots")
			w.etcdRestoreAsHinted(t, regexp.MustCompile(`which is on (\w+)`).FindStringSubmatch(hint)[1], hint)
			has(t, "emei", "second")
		}},
		{"a member was removed by hand, and etcd is down", func(t *testing.T) {
			w.ssh(t, "shaolin", "for i in $(seq 30); do "+etcdTestCtl+"member remove $("+etcdTestCtl+"member list | grep emei | cut -d, -f1) && exit; sleep 1; done; false")
			w.edit(t, `["container", "etcd"]`, `["container"]`)
			w.ssh(t, "shaolin", "systemctl stop etcd")
			w.ssh(t, "wudang", "systemctl stop etcd")
			moveAside(t, "emei", "etcd-unknown-role")
			w.ssh(t, "shaolin", start)
			w.ssh(t, "wudang", "systemctl start etcd")
			w.apply(t)
			has(t, "wudang", "second")
		}},
		{"the other member is lost", func(t *testing.T) {
			w.lose(t, "wudang")
			w.ssh(t, "shaolin", "systemctl stop etcd")
			if r := w.run(t, "plan", w.inventory); strings.Contains(oneLine(r.stdout), "restore a backup") {
				t.Errorf("a hint discards the data of the remaining member: %s", r)
			}
			restoreFrom(t, "etcd-bootstrap-differs")
			w.apply(t, strings.Fields(forgetFlag(w.hintOf(t, "removal-unreachable")))...)
			has(t, "shaolin", "second")
		}},
		{"a new member, while no member has data", func(t *testing.T) {
			w.mustRun(t, "backup", w.inventory, "-clear", "-out", "store.backup")
			w.ssh(t, "shaolin", wipe)
			w.edit(t, `["container"]`, `["container", "etcd"]`)
			etcdSays(t, w.hintOf(t, "etcd-unknown-data"), "restore a backup")
			w.mustRun(t, "restore", w.inventory, "store.backup", "-yes")
			has(t, "emei", "second")
		}},
		{"the only member with data is lost", func(t *testing.T) {
			w.ssh(t, "emei", wipe)
			w.lose(t, "shaolin")
			etcdSays(t, w.hintOf(t, "etcd-second-cluster"), "restore a backup")
			w.mustRun(t, "restore", w.inventory, "store.backup", "-yes")
			w.apply(t, "-forget", "shaolin")
			has(t, "emei", "second")
		}},
	})
}

var forgetFlag = regexp.MustCompile(`-forget \w+`).FindString

// TestOperationsHostHints follows the hints that reset, forget or replace a node.
func TestOperationsHostHints(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-host-hints", kubernetes("host-hints")...)
	remove := func(t *testing.T, host string) string {
		all, rest := w.without(t, host)
		w.write(t, rest)
		return regexp.MustCompile(`host "` + host + `" \{[^}]*\}`).FindString(all)
	}
	add := func(t *testing.T, block string) { w.edit(t, "dns {", block+"\ndns {") }
	spare := remove(t, "wudang")
	w.apply(t)
	w.mustKubectl(t, "create", "configmap", "precious")
	tell(t, []chapter{
		{"a host is renamed", func(t *testing.T) {
			w.edit(t, `host "huashan" {`, "host \"renamed\" {\nhostname = \"huashan\"")
			etcdSays(t, w.hintOf(t, "host-renamed"), "remove it from the inventory, apply")
			block := remove(t, "renamed")
			w.apply(t, "-reset")
			add(t, block)
			w.apply(t)
			w.mustKubectl(t, "get", "node/renamed")
		}},
		{"a removed host belongs to another cluster", func(t *testing.T) {
			const state = "/var/lib/kinstall/state.json"
			before := w.ssh(t, "kunlun", `systemctl stop kubelet; sed -i 's/"wuxia"/"other"/' `+state+"; sha256sum "+state)
			remove(t, "kunlun")
			w.apply(t, strings.Fields(forgetFlag(w.hintOf(t, "removal-other-cluster")))...)
			etcdSays(t, w.ssh(t, "kunlun", "sha256sum "+state), strings.Fields(before)[0])
			w.reports(t)
		}},
		{"the only control-plane node is lost", func(t *testing.T) {
			w.mustRun(t, "backup", w.inventory, "-clear", "-out", "wuxia.backup")
			w.lose(t, "shaolin")
			add(t, spare)
			etcdSays(t, w.hintOf(t, "second-cluster"), "restore a backup")
			w.shell(t, "rm -r pki")
			r := w.run(t, "plan", w.inventory)
			recoverySays(t, r, "kinstall restore -unpack DIR BACKUP")
			recoverySays(t, r, "leave the other hosts as they are, and run `kinstall restore`")
			w.shell(t, "kinstall restore -unpack unpacked wuxia.backup && mv unpacked/inventory/pki .")
			w.mustRun(t, "restore", w.inventory, "wuxia.backup", "-yes")
			w.kubeconfig = ""
			w.mustKubectl(t, "get", "configmap/precious")
			w.reports(t)
		}},
		{"the passphrase is lost", func(t *testing.T) {
			add(t, "pki {\n  encryption {}\n}")
			w.put(t, "lost", []byte("correct horse\n"), 0o600)
			w.put(t, "new", []byte("another horse\n"), 0o600)
			w.apply(t, "-passphrase-file", "lost")
			recoverySays(t, w.run(t, "plan", "-passphrase-file", "new", w.inventory), "move the pki directory away and run `kinstall recover`")
			w.shell(t, "mv pki pki.lost")
			w.mustRun(t, "recover", "-passphrase-file", "new", w.inventory)
			w.unchanged(t, "-passphrase-file", "new")
		}},
	})
}

// TestOperationsDowngradeHint follows both ways out of a refused downgrade.
func TestOperationsDowngradeHint(t *testing.T) {
	partOf(t, "operations")
	buildPrevious(t)
	w := newWorld(t, "e2e-downgrade-hint", kubernetes("host-hints")...)
	for _, host := range []string{"wudang", "huashan", "kunlun"} {
		_, rest := w.without(t, host)
		w.write(t, rest)
	}
	current := components.Default().Kubernetes
	w.edit(t, `"control-plane"]`, `"control-plane", "worker"]`)
	newer := string(must(os.ReadFile(w.inventory))) + fmt.Sprintf("etcd { version = %q }\n", components.Previous().Etcd)
	older := strings.Replace(newer, current, components.PreviousKubernetes, 1)
	newer += fmt.Sprintf("api_server { args = { min-compatibility-version = %q } }\n", inventory.MinorOf(current))

	w.write(t, older)
	w.apply(t)
	w.mustKubectl(t, "create", "configmap", "precious")
	w.mustRun(t, "backup", w.inventory, "-clear", "-out", "wuxia.backup")
	w.write(t, newer)
	w.apply(t)
	w.write(t, older)
	etcdSays(t, w.hintOf(t, "kubernetes-downgrade"), "in the cluster block again, or restore a backup")
	w.write(t, newer)
	w.unchanged(t)

	if err := w.lab.Stop(t.Context(), "shaolin"); err != nil {
		t.Fatal(err)
	}
	w.write(t, strings.NewReplacer("shaolin", "wudang", "10.88.0.11", "10.88.0.12").Replace(older))
	w.mustRun(t, "restore", w.inventory, "wuxia.backup", "-yes")
	w.kubeconfig = ""
	w.mustKubectl(t, "get", "configmap/precious")
	etcdSays(t, w.mustKubectl(t, "get", "--raw", "/version"), components.PreviousKubernetes)
	w.reports(t)
}
