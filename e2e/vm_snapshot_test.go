package e2e

import (
	"fmt"
	"strings"
	"testing"
)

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
	// A larger database makes the snapshot last long enough to be interrupted.
	// An emulated member can exceed etcd's own timeout for such a write.
	for i := range 8 {
		put := fmt.Sprintf("head -c 1000000 /dev/urandom | %s put /test/%d", etcdctl, i)
		eventually(t, vmWait, "a large write", func() string {
			if out, err := w.lab.SSH(t.Context(), host, put).CombinedOutput(); err != nil {
				return fmt.Sprintf("%v: %s", err, out)
			}
			return ""
		})
	}
	w.ssh(t, host, backup+"first")
	before := w.ssh(t, host, all)
	w.cutPowerWhen(t, w.background(t, w.lab.SSH(t.Context(), host, backup+"second; sleep 3600")), host, "test -s /var/lib/etcd-backups/new.db.part")
	if got := w.ssh(t, host, whole); !strings.HasPrefix(got, before) {
		t.Errorf("whole snapshots after the power cut:\n%s\nbefore it:\n%s", got, before)
	}
	eventually(t, vmWait, "a healthy cluster", func() string {
		if r := w.run(t, "status", w.inventory); r.code != 0 {
			return r.String()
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
