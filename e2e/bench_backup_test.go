package e2e

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestBenchmarkBackup measures backup and restore for a small database and for a database that is
// ten times larger. It logs the measurements and does not fail on slow results.
func TestBenchmarkBackup(t *testing.T) {
	partOf(t, "bench")
	w := newWorld(t, "bench-backup", kubernetes("single")...)
	w.apply(t)
	// This script fills etcd with random data, 1 MiB per key, so that the backup compresses poorly.
	const put = `cd /etc/kubernetes/pki/etcd
export ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=backup-client.crt ETCDCTL_KEY=backup-client.key
for i in $(seq %d %d); do
	head -c 1048576 /dev/urandom | base64 -w 0 | head -c 1048576 | etcdctl put "/bench/$i" >/dev/null || exit
done`
	measured := func(what string, args ...string) {
		t.Helper()
		b := w.begin(t, args...)
		if r := b.wait(t); r.code != 0 {
			t.Fatal(r)
		}
		usage, ok := b.ProcessState.SysUsage().(*syscall.Rusage)
		if !ok {
			t.Fatal("how much memory it took is not known")
		}
		t.Logf("%s: %.1f s, %d MiB of memory", what, time.Since(b.begin).Seconds(), usage.Maxrss>>10)
	}
	last := 0
	for _, size := range []int{100, 1000} {
		w.ssh(t, "taishan", fmt.Sprintf(put, last+1, size))
		last = size
		file := filepath.Join(w.dir, fmt.Sprintf("%d.backup", size))
		measured(fmt.Sprintf("backup of %d MiB", size), "backup", w.inventory, "-no-encryption", "-out", file)
		measured(fmt.Sprintf("restore of %d MiB", size), "restore", w.inventory, file, "-yes")
	}
}
