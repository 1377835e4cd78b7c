package e2e

import (
	"strings"
	"testing"
	"time"
)

// TestOperationsMaintenance covers a cluster that does not renew its own certificates, and a worker
// whose disk was copied.
func TestOperationsMaintenance(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-maintenance", kubernetes("hosts")...)
	s := &hostsStory{world: w, blocks: map[string]string{}}
	s.remove(t, "hengshan")
	const short = "cert_validity = \"2h\"\n  cert_renew_before = \"10m\"\n  "
	w.edit(t, "endpoint = ", "cert_auto_renew = false\n  "+short+"endpoint = ")
	w.apply(t)
	w.edit(t, short, "") // with the defaults, the certificates are due
	w.edit(t, `address = "10.88.0.14"`, "address = \"10.88.0.14\"\n  labels = { pending = \"yes\" }")

	tell(t, []chapter{
		{"a postponed renewal fails, and gives the time of the outage", func(t *testing.T) {
			if err := w.lab.Stop(t.Context(), "wudang"); err != nil {
				t.Fatal(err)
			}
			for _, command := range [][]string{{"apply", "-yes", "-renewals-only", "-skip-unreachable"}, {"plan", "-skip-unreachable"}, {"status"}} {
				r := w.run(t, append(command, w.inventory)...)
				if text := oneLine(r.stdout + r.stderr); r.code == 0 || !strings.Contains(text, "the outage begins at") || !strings.Contains(text, "-forget wudang") {
					t.Errorf("%s", r)
				}
			}
			if err := w.lab.Start(t.Context(), "wudang"); err != nil {
				t.Fatal(err)
			}
			eventually(t, 2*time.Minute, "the API server is back", func() string {
				if r := w.kubectl(t, "--server=https://"+addresses["wudang"]+":6443", "get", "--raw", "/readyz"); r.code != 0 {
					return r.String()
				}
				return ""
			})
		}},
		{"-renewals-only renews every certificate, and applies nothing else", func(t *testing.T) {
			t.Log(w.mustRun(t, "apply", "-yes", "-renewals-only", w.inventory))
			for _, host := range append([]string{"huashan"}, masters...) {
				if due := w.ssh(t, host, `find /etc/kubernetes /etc/haproxy /var/lib/kubelet/pki -name '*.crt' 2>/dev/null | while read -r file; do
					openssl x509 -noout -checkend 86400 -in "$file" >/dev/null || echo "$file"; done`); due != "" {
					t.Errorf("%s: these expire within a day:\n%s", host, due)
				}
			}
			if labeled := w.mustKubectl(t, "get", "nodes", "-l", "pending", "-o", "name"); labeled != "" {
				t.Errorf("the label was applied to %s", labeled)
			}
			w.unchanged(t, "-renewals-only")
			w.edit(t, "\n  labels = { pending = \"yes\" }", "")
			w.settles(t, time.Minute, "after the renewal")
		}},
		{"a copy of a worker is reported", func(t *testing.T) {
			w.upload(t, "hengshan", "/root/disk.tar", w.archiveOfWorker(t, "huashan"))
			w.ssh(t, "hengshan", "tar -C / -xf /root/disk.tar && systemctl daemon-reload && systemctl restart systemd-sysctl && systemctl start containerd kubelet")
			id := w.ssh(t, "hengshan", "cat /etc/machine-id")
			if r := w.kubectl(t, "--request-timeout=0", "wait", "node/huashan", "--timeout=2m", "--for=jsonpath={.status.nodeInfo.machineID}="+id); r.code != 0 {
				t.Fatalf("%s\n%s", r, w.ssh(t, "hengshan", "journalctl -u kubelet -u containerd | grep -iE 'error|fail' | tail -n 20"))
			}
			eventually(t, 2*time.Minute, "status names the copy", func() string {
				if r := w.run(t, "status", w.inventory); r.code != 1 || !strings.Contains(statusOneLine(r), "two machines act as this node: its status comes from the machine ID "+id) {
					return r.String()
				}
				return ""
			})
			s.add(t, "hengshan")
			if r := w.run(t, "plan", w.inventory); r.code == 0 || !strings.Contains(oneLine(r.stdout+r.stderr), "leave huashan as it is") {
				t.Errorf("with the copy as a host: %s", r)
			}
			s.remove(t, "hengshan")
			if err := w.lab.Stop(t.Context(), "hengshan"); err != nil {
				t.Fatal(err)
			}
			w.settles(t, 2*time.Minute, "without the copy")
		}},
	})
}

// archiveOfWorker returns a tar archive of the files that make a machine act as a node.
func (w *world) archiveOfWorker(t *testing.T, machine string) []byte {
	t.Helper()
	archive, err := w.lab.SSH(t.Context(), machine, `cd / && tar -c --exclude=var/lib/kubelet/pods usr/local opt/cni var/lib/kubelet var/lib/kinstall/state.json \
		etc/hosts etc/sysctl.d etc/kubernetes etc/containerd etc/cni etc/systemd/system/kubelet.service etc/systemd/system/containerd.service`).Output()
	if err != nil {
		t.Fatalf("%s: %v", machine, err)
	}
	return archive
}
