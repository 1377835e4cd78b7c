package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/status"
)

const (
	etcdTestCtl = "etcdctl --cacert /etc/kubernetes/pki/etcd/ca.crt --cert /etc/kubernetes/pki/etcd/backup-client.crt --key /etc/kubernetes/pki/etcd/backup-client.key --endpoints https://127.0.0.1:2379 "
	// etcdTestBackup runs a scheduled backup. It resets the unit first, because systemd limits how
	// often a unit may start.
	etcdTestBackup = "systemctl reset-failed kinstall-backup 2>/dev/null; systemctl start kinstall-backup"
)

// TestOperationsEtcdData destroys the data of a single-member etcd in several ways, and recovers
// the data with the commands that kinstall prints.
func TestOperationsEtcdData(t *testing.T) {
	partOf(t, "operations")
	const host = "taishan"
	// systemd refuses a sixth start within ten seconds, and reset-failed clears its counter.
	const start = "systemctl reset-failed etcd && systemctl start etcd"
	w := newWorld(t, "e2e-etcd-data", kubernetes("single")...)
	var snapshot, hint string
	// replaceData stops etcd and replaces its data with a copy of a directory that was saved
	// earlier.
	replaceData := func(t *testing.T, saved string) {
		t.Helper()
		w.ssh(t, host, "systemctl stop etcd; rm -rf /var/lib/etcd/member; cp -a "+saved+" /var/lib/etcd/member")
	}
	tell(t, []chapter{
		{"a cluster with a snapshot", func(t *testing.T) {
			w.apply(t)
			w.ssh(t, host, "systemctl stop etcd; cp -a /var/lib/etcd/member /root/early; "+start)
			eventually(t, time.Minute, "the API accepts a write", func() string {
				if r := w.kubectl(t, "create", "configmap", "precious"); r.code != 0 && !strings.Contains(r.stderr, "already exists") {
					return r.String()
				}
				return ""
			})
			snapshot = w.ssh(t, host, etcdTestBackup+"; ls /var/lib/etcd-backups | tail -n 1")
		}},
		{"the data is moved aside", func(t *testing.T) {
			if out := w.ssh(t, host, "systemctl stop etcd; mv /var/lib/etcd/member /var/lib/etcd/member.bak; "+start+"; ls /var/lib/etcd"); out != "member.bak" {
				t.Errorf("etcd has started an empty cluster: the data directory has %q", out)
			}
			f := w.etcdFinding(t, status.Critical, "data is missing")
			etcdSays(t, f.Hint, "member.bak", snapshot, host, "kinstall restore")
			w.etcdApplyFails(t, "member.bak", "kinstall restore")
			w.ssh(t, host, etcdCommand(t, f.Hint, "systemctl stop etcd")+" && "+start)
			w.ssh(t, host, etcdTestCtl+"get --keys-only /registry/configmaps/default/precious | grep precious")
		}},
		{"an empty cluster overtakes the snapshot", func(t *testing.T) {
			kept := w.ssh(t, host, "ls /var/lib/etcd-backups")
			w.ssh(t, host, "systemctl stop etcd; mv /var/lib/etcd/member /root/good; touch /run/kinstall-etcd-bootstrap; "+start)
			// Give the empty database a higher revision than the snapshot has. A restore with
			// --bump-revision does this faster than many writes.
			w.ssh(t, host, etcdTestCtl+`snapshot save /root/empty.db && systemctl stop etcd && . /etc/etcd/bootstrap.env &&
etcdutl snapshot restore /root/empty.db --data-dir /root/empty --bump-revision 100000 --mark-compacted --name `+host+` \
	--initial-cluster $ETCD_INITIAL_CLUSTER --initial-cluster-token $ETCD_INITIAL_CLUSTER_TOKEN --initial-advertise-peer-urls ${ETCD_INITIAL_CLUSTER#*=} && chown -R etcd: /root/empty`)
			replaceData(t, "/root/empty/member")
			w.ssh(t, host, start)
			etcdSays(t, w.etcdFinding(t, status.Critical, "emptied or rolled back").Hint, snapshot, "kinstall restore")
			w.etcdApplyFails(t, "has lost data", "kinstall restore")
			if got := w.ssh(t, host, "for i in 1 2 3 4 5 6; do "+etcdTestBackup+"; done; ls /var/lib/etcd-backups"); got != kept {
				t.Errorf("the snapshots are now\n%s\nwant\n%s", got, kept)
			}
		}},
		{"apply starts a database that was rolled back", func(t *testing.T) {
			replaceData(t, "/root/early")
			w.etcdApplyFails(t, "has lost data", snapshot, "kinstall restore")
		}},
		{"the database is damaged", func(t *testing.T) {
			replaceData(t, "/root/good")
			w.ssh(t, host, `db=/var/lib/etcd/member/snap/db; dd if=/dev/zero of=$db bs=4096 seek=2 count=$(($(stat -c %s $db) / 4096 - 2)) conv=notrunc status=none; `+start+" --no-block")
			hint = w.etcdFinding(t, status.Critical, "panic").Hint
			etcdSays(t, hint, snapshot, "kinstall restore")
			etcdSays(t, w.etcdApplyFails(t, "panic", "kinstall restore"), "panic", "kinstall restore")
		}},
		{"the restore that the message names", func(t *testing.T) {
			w.etcdRestoreAsHinted(t, host, hint)
			w.mustKubectl(t, "get", "configmap", "precious")
			got := w.ssh(t, host, "for i in 1 2 3 4 5 6; do "+etcdTestBackup+" || exit; done; ls /var/lib/etcd-backups")
			etcdSays(t, got, snapshot)
			w.etcdHealthy(t)
		}},
	})
}

// TestOperationsEtcdMember damages one of three members, and then all members. It also checks that
// etcd-guard.sh does not block kinstall's own changes. That script prevents etcd from starting
// without its data.
func TestOperationsEtcdMember(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-etcd-member", "testdata/etcd.hcl", operatorPart, containersPart)
	withFlannel(t)
	hosts := []string{"shaolin", "wudang", "emei"}
	onAll := func(t *testing.T, command string) (out string) {
		t.Helper()
		for _, host := range hosts {
			out += w.ssh(t, host, command) + "\n"
		}
		return out
	}
	hasData := func(t *testing.T) {
		t.Helper()
		if got := onAll(t, etcdTestCtl+"get --print-value-only precious"); got != "yes\nyes\nyes\n" {
			t.Errorf("the members have %q", got)
		}
		w.etcdHealthy(t)
	}
	tell(t, []chapter{
		{"a running member gets the guard without a restart", func(t *testing.T) {
			w.apply(t)
			before := onAll(t, "rm /etc/systemd/system/etcd.service.d/kinstall-guard.conf /usr/local/lib/kinstall/etcd-guard.sh; systemctl daemon-reload; systemctl show -P MainPID etcd")
			w.apply(t)
			if after := onAll(t, "systemctl show -P ExecStartPre etcd | grep -q etcd-guard && systemctl show -P MainPID etcd"); after != before {
				t.Errorf("the processes were %q and are %q", before, after)
			}
			w.unchanged(t)
		}},
		{"one member is rolled back", func(t *testing.T) {
			// Save an early copy of emei's data. Restarting etcd here also ensures that another
			// member is the leader. The leader remembers how much of the Raft log emei has. When
			// emei later starts with the early copy, its log is shorter than the leader expects,
			// and its etcd panics.
			w.ssh(t, "emei", "systemctl stop etcd; cp -a /var/lib/etcd/member /root/early; systemctl start etcd")
			w.ssh(t, "emei", "for i in $(seq 20); do "+etcdTestCtl+"put precious yes; done; "+etcdTestCtl+"get precious")
			w.ssh(t, "emei", "systemctl stop etcd; rm -r /var/lib/etcd/member; cp -a /root/early /var/lib/etcd/member; systemctl start --no-block etcd")
			f := w.etcdFinding(t, status.Error, "tocommit")
			etcdSays(t, f.Hint, "replace this member")
			etcdSays(t, w.etcdApplyFails(t, "panic: tocommit", "replace this member"), "panic: tocommit", "replace this member")
			w.ssh(t, "emei", etcdCommand(t, f.Hint, "systemctl stop etcd"))
			etcdSays(t, w.apply(t).stdout, "snapshot of etcd before the change of etcd's members")
			etcdSays(t, onAll(t, "ls /var/lib/etcd-backups"), "-before-members.db")
			hasData(t)
		}},
		{"a rotation keeps two snapshots of its own", func(t *testing.T) {
			w.mustRun(t, "rotate", "-yes", w.inventory, "etcd")
			if got := onAll(t, "ls /var/lib/etcd-backups"); strings.Count(got, "-before-rotation-etcd.db") != 2 {
				t.Errorf("snapshots:\n%s", got)
			}
		}},
		{"all members lose their data", func(t *testing.T) {
			onAll(t, etcdTestBackup)
			w.ssh(t, "shaolin", "systemctl stop etcd; rm -r /var/lib/etcd")
			w.ssh(t, "wudang", "systemctl stop etcd; mount -t tmpfs -o mode=0700 empty /var/lib/etcd; systemctl start etcd; true")
			w.ssh(t, "emei", "systemctl stop etcd; rm -r /var/lib/etcd/*; systemctl start etcd; true")
			if err := w.lab.Reboot(t.Context(), "shaolin"); err != nil {
				t.Fatal(err)
			}
			f := w.etcdFinding(t, status.Critical, "on shaolin, wudang and emei")
			w.etcdApplyFails(t, "data is missing", "kinstall restore")
			if got := onAll(t, "systemctl start etcd; ls -A /var/lib/etcd; true"); strings.TrimSpace(got) != "" {
				t.Errorf("etcd has created %q", got)
			}
			w.ssh(t, "wudang", "umount /var/lib/etcd")
			w.etcdRestoreAsHinted(t, regexp.MustCompile(`which is on (\w+)`).FindStringSubmatch(f.Hint)[1], f.Hint)
			hasData(t)
		}},
		{"a member is removed and added again", func(t *testing.T) {
			w.edit(t, `["container", "etcd"]`, `["container"]`)
			w.apply(t)
			w.edit(t, `["container"]`, `["container", "etcd"]`)
			w.apply(t)
			hasData(t)
		}},
		{"a new history is accepted on purpose", func(t *testing.T) {
			onAll(t, etcdTestBackup)
			onAll(t, "systemctl stop etcd; rm -r /var/lib/etcd/member*; touch /run/kinstall-etcd-bootstrap")
			onAll(t, `sed -i 's/"existing"/"new"/' /etc/etcd/bootstrap.env; systemctl start --no-block etcd`)
			f := w.etcdFinding(t, status.Critical, "has lost data")
			onAll(t, etcdCommand(t, f.Hint, "cd /var/lib/etcd-backups")+"; true")
			w.apply(t)
			onAll(t, etcdTestBackup)
			w.etcdHealthy(t)
		}},
		{"a reset and a new installation", func(t *testing.T) {
			w.mustRun(t, "reset", w.inventory, "-confirm", "store")
			w.apply(t)
			w.etcdHealthy(t)
		}},
	})
}

// etcdFinding waits until status reports a finding that contains the text.
func (w *world) etcdFinding(t *testing.T, severity status.Severity, text string) (found status.Finding) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprintf("status reports %s: %s", severity, text), func() string {
		r := w.run(t, "status", "-json", w.inventory)
		var doc status.Document
		if err := json.Unmarshal([]byte(r.stdout), &doc); err != nil {
			return r.String()
		}
		for _, found = range doc.Findings {
			if found.Severity == severity && strings.Contains(found.Text, text) {
				return ""
			}
		}
		return fmt.Sprintf("%+v", doc.Findings)
	})
	t.Logf("%+v", found)
	return found
}

// etcdHealthy waits until status finds nothing wrong.
func (w *world) etcdHealthy(t *testing.T) {
	t.Helper()
	eventually(t, 90*time.Second, "status finds nothing", func() string {
		if r := w.run(t, "status", w.inventory); r.code != 0 {
			return r.String()
		}
		return ""
	})
}

// etcdApplyFails checks that apply fails or refuses to run, with a reason that contains the texts.
// It returns the plan that apply printed.
func (w *world) etcdApplyFails(t *testing.T, texts ...string) string {
	t.Helper()
	r := w.run(t, "apply", "-yes", w.inventory)
	if r.code != 1 || strings.Contains(r.stdout, "Apply complete") {
		t.Errorf("apply did not fail: %s", r)
	}
	printed, reason, started := strings.Cut(r.stdout+"\n"+r.stderr, "\n! ")
	if !started {
		reason = printed
	}
	t.Logf("apply failed after %s:\n%.2000s", r.elapsed, reason)
	etcdSays(t, reason, texts...)
	return printed
}

// etcdRestoreAsHinted finds the snapshot's path in a hint, copies the snapshot from the host, and
// restores it.
func (w *world) etcdRestoreAsHinted(t *testing.T, host, hint string) {
	t.Helper()
	_, command, _ := strings.Cut(etcdCommand(t, hint, "ssh "), " cat ")
	remote, local, _ := strings.Cut(command, " >")
	content, err := w.lab.SSH(t.Context(), host, "cat "+remote).Output()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(w.dir, local), content, 0o600); err != nil {
		t.Fatal(err)
	}
	w.mustRun(t, append(strings.Fields(etcdCommand(t, hint, "kinstall restore"))[1:], "-yes")...)
}

// etcdCommand returns the command in a hint that begins with the given prefix.
func etcdCommand(t *testing.T, hint, prefix string) string {
	t.Helper()
	match := regexp.MustCompile("`(" + regexp.QuoteMeta(prefix) + "[^`]*)`").FindStringSubmatch(hint)
	if match == nil {
		t.Fatalf("no command %q in: %s", prefix, hint)
	}
	return match[1]
}

// etcdSays checks that the output contains the texts, ignoring line wrapping.
func etcdSays(t *testing.T, output string, texts ...string) {
	t.Helper()
	unwrapped := strings.Join(strings.Fields(output), " ")
	for _, text := range texts {
		if !strings.Contains(unwrapped, text) {
			t.Errorf("%q is missing from:\n%s", text, output)
		}
	}
}
