package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/status"
)

var timedOut = regexp.MustCompile(`timed out|deadline exceeded|leader changed`)

// vmSnapshotPowerCut takes a snapshot on the virtual machine, and cuts the power during the next one.
func vmSnapshotPowerCut(t *testing.T, w *world) {
	const (
		host    = vmWorker
		etcdctl = "etcdctl --command-timeout=1m --cacert /etc/kubernetes/pki/etcd/ca.crt --cert /etc/kubernetes/pki/etcd/healthcheck-client.crt --key /etc/kubernetes/pki/etcd/healthcheck-client.key"
		backup  = "/usr/local/lib/kinstall/backup.sh " // with an argument, it also runs on a follower
		// This command prints the name of each snapshot that ends with its own checksum.
		whole = `cd /var/lib/etcd-backups && for f in etcd-*.db; do
	[ "$(head -c -32 "$f" | sha256sum | cut -c -64)" = "$(tail -c 32 "$f" | od -An -vtx1 | tr -d ' \n')" ] && echo "$f"
done; true`
		all = "cd /var/lib/etcd-backups && ls -d *"
	)
	// The large writes only prepare the test, and can time out on the emulated member.
	succeeds := func(host, command string) {
		eventually(t, vmWait, command, func() string {
			var stderr strings.Builder
			ssh := w.lab.SSH(t.Context(), host, command)
			ssh.Stderr = &stderr
			if err := ssh.Run(); err != nil {
				// Other errors must fail the test, because a second attempt could hide them.
				if !timedOut.MatchString(stderr.String()) {
					t.Fatalf("%s: %s: %v\n%s", host, command, err, &stderr)
				}
				return stderr.String()
			}
			return ""
		})
	}
	// Leave the emulated CPUs to etcd. These services start again after the power cut.
	w.ssh(t, host, "systemctl stop keepalived haproxy kubelet")
	// A larger database makes the snapshot last long enough to be interrupted.
	for i := range 8 {
		succeeds(vmControlPlane, fmt.Sprintf("head -c 1000000 /dev/urandom | %s put /test/%d", etcdctl, i))
		succeeds(host, etcdctl+" get --prefix --keys-only /test/") // waits until the member has the key
	}
	w.ssh(t, host, backup+"first")
	before := w.ssh(t, host, all)
	// The poll can miss a snapshot, so take them until the power is cut, or until one fails.
	snapshots := w.background(t, w.lab.SSH(t.Context(), host, "while "+backup+"second; do :; done"))
	w.cutPowerWhen(t, snapshots, host, "test -s /var/lib/etcd-backups/new.db.part")
	if got := w.ssh(t, host, whole); !strings.HasPrefix(got, before) {
		t.Errorf("whole snapshots after the power cut:\n%s\nbefore it:\n%s", got, before)
	}
	eventually(t, 3*vmWait, "a healthy cluster", func() string {
		r := w.run(t, "status", "-json", w.inventory)
		var doc status.Document
		if err := json.Unmarshal([]byte(r.stdout), &doc); err != nil {
			return r.String()
		}
		for _, f := range doc.Findings {
			if f.Severity != status.Warning {
				t.Log(f.Text)
				return r.String()
			}
		}
		return ""
	})
	w.apply(t)
	w.ssh(t, host, backup+"third")
	if got, files := w.ssh(t, host, whole), w.ssh(t, host, all); got != files || len(got) <= len(before) {
		t.Errorf("after the next snapshot, the directory has\n%s\nof which these are whole snapshots:\n%s", files, got)
	}
	if keys := strings.Fields(w.ssh(t, host, etcdctl+" get --prefix --keys-only /test/")); len(keys) != 8 {
		t.Errorf("etcd has the keys %v", keys)
	}
	w.settles(t, vmWait, "after the power cut")
}
