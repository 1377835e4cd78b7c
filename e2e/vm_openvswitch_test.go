package e2e

import (
	"strings"
	"testing"
)

// TestVMOpenVSwitch tests Docker, Open vSwitch's kernel datapath and etcd on two virtual machines.
func TestVMOpenVSwitch(t *testing.T) {
	partOf(t, "vm")
	w := newMixedWorld(t, "e2e-vm-ovs", map[string]string{"taishan": "trixie-vm", "heng": "trixie-vm"}, "testdata/vm-openvswitch.hcl", operatorPart)
	s := &dockerStory{world: w, subnets: map[string]string{"taishan": "10.1.10.0/24", "heng": "10.1.0.0/24"}, tunnels: true, learning: vmWait}
	tell(t, []chapter{
		{"Docker is installed on the planned subnets", s.fromBare},
		{"containers reach each other through the kernel datapath", func(t *testing.T) {
			s.reach(t, true)
			got := w.ssh(t, "heng", "ovs-appctl dpctl/show; docker info --format '{{.CgroupDriver}} {{.CgroupVersion}}'; docker inspect --format '{{.AppArmorProfile}}' server")
			for _, want := range []string{"system@ovs-system", "vxlan_sys_4789", "systemd 2", "docker-default"} {
				if !strings.Contains(got, want) {
					t.Errorf("the datapath and Docker's settings lack %q:\n%s", want, got)
				}
			}
			w.unchanged(t)
		}},
		{"a power cut during a snapshot leaves only whole snapshots", func(t *testing.T) { vmSnapshotPowerCut(t, w) }},
		{"containers reach each other after the power cut", func(t *testing.T) {
			w.ssh(t, "taishan", "docker start server")
			s.reach(t, false)
		}},
	})
}

// vmSnapshotPowerCut takes a snapshot, and cuts the power during the next one.
func vmSnapshotPowerCut(t *testing.T, w *world) {
	const (
		host    = "taishan"
		etcdctl = "etcdctl --command-timeout=1m --cacert /etc/kubernetes/pki/etcd/ca.crt --cert /etc/kubernetes/pki/etcd/healthcheck-client.crt --key /etc/kubernetes/pki/etcd/healthcheck-client.key"
		backup  = "systemctl start kinstall-backup.service"
		// This command prints the name of each snapshot that ends with its own checksum.
		whole = `cd /var/lib/etcd-backups && for f in etcd-*.db; do
	[ "$(head -c -32 "$f" | sha256sum | cut -c -64)" = "$(tail -c 32 "$f" | od -An -vtx1 | tr -d ' \n')" ] && echo "$f"
done; true`
		all = "cd /var/lib/etcd-backups && ls -d *"
	)
	// A larger database makes the snapshot last long enough to be interrupted.
	w.ssh(t, host, "set -e; for i in 1 2 3 4 5 6 7 8; do head -c 1000000 /dev/urandom | "+etcdctl+" put /test/$i; done; "+backup)
	before := w.ssh(t, host, all)
	w.cutPowerWhen(t, w.background(t, w.lab.SSH(t.Context(), host, backup+"; sleep infinity")), host, "test -s /var/lib/etcd-backups/new.db.part")
	if got := w.ssh(t, host, whole); !strings.HasPrefix(got, before) {
		t.Errorf("whole snapshots after the power cut:\n%s\nbefore it:\n%s", got, before)
	}
	w.apply(t)
	w.ssh(t, host, backup)
	if got, files := w.ssh(t, host, whole), w.ssh(t, host, all); got != files || len(got) <= len(before) {
		t.Errorf("after the next snapshot, the directory has\n%s\nof which these are whole snapshots:\n%s", files, got)
	}
	if keys := strings.Fields(w.ssh(t, host, etcdctl+" get --prefix --keys-only /test/")); len(keys) != 8 {
		t.Errorf("etcd has the keys %v", keys)
	}
	w.unchanged(t)
}
