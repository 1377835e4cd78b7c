package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// installLabRunc installs the default runtime of the container in testdata/vm-docker.hcl.
// cri-dockerd requests a negative oom_score_adj for every pod, which a container may not set. The
// script removes that request from the bundle.
const installLabRunc = `cat >/usr/local/sbin/lab-runc <<'END'
#!/bin/sh
previous=
for argument; do
	if [ "$previous" = --bundle ]; then sed -i 's/"oomScoreAdj":-[0-9]*/"oomScoreAdj":null/' "$argument/config.json"; fi
	previous=$argument
done
exec runc "$@"
END
chmod 755 /usr/local/sbin/lab-runc`

// hostPortWorkload is a web server on each node, behind the host port 8088. It logs one line.
var hostPortWorkload = onEachNode("port", `[sh, -c, "trap 'exit 0' TERM; echo started; httpd -f -p 8080 -h /etc & wait"]`) +
	"        ports: [{containerPort: 8080, hostPort: 8088}]\n"

// TestVMDocker tests Kubernetes on Docker with cri-dockerd. The worker has its own kernel and
// kinstall's default settings.
func TestVMDocker(t *testing.T) {
	partOf(t, "vm")
	w := newMixedWorld(t, "e2e-vm-docker", map[string]string{vmControlPlane: "trixie", vmWorker: "trixie-vm"}, "testdata/vm-docker.hcl", operatorPart)
	if _, err := (&components.Builder{Log: t.Logf}).BuildCRIDockerd(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.keepConntrackLimits(t, vmControlPlane)
	w.ssh(t, vmControlPlane, installLabRunc)
	t.Logf("the installation took %s", w.apply(t).elapsed.Round(time.Second))
	w.create(t, hostPortWorkload)
	w.webAnswers(t, vmControlPlane, vmWorker)
	w.mustKubectl(t, "--request-timeout=0", "rollout", "status", "daemonset/port", "--timeout="+vmWait.String())

	t.Run("pods run in Docker with cgroup v2, the systemd driver and AppArmor", func(t *testing.T) {
		got := w.ssh(t, vmWorker, `docker info --format '{{.CgroupDriver}} v{{.CgroupVersion}}'; pid=$(pgrep -o httpd); cat /proc/$pid/cgroup /proc/$pid/attr/current`)
		for _, want := range []string{"systemd v2\n", "0::/kubepods.slice/", "/docker-", "docker-default (enforce)"} {
			if !strings.Contains(got, want) {
				t.Errorf("the driver, cgroup and profile of a container lack %q:\n%s", want, got)
			}
		}
	})
	pod := podsByNode(t, w, "port")[vmWorker].name
	t.Run("kubectl logs", func(t *testing.T) {
		if got := w.mustKubectl(t, "--request-timeout=2m", "logs", pod); got != "started" {
			t.Errorf("the log is %q", got)
		}
	})
	t.Run("kubectl exec, through a server on the loopback interface", func(t *testing.T) {
		if r := w.inWeb(t, vmWorker, "echo out; exit 7"); r.stdout != "out\n" || r.code != 7 {
			t.Error(r)
		}
		if got := w.ssh(t, vmWorker, `ss -Hltnp | awk '/"cri-dockerd"/ { sub(/:[0-9]+$/, "", $4); print $4 }'`); got != "127.0.0.1" {
			t.Errorf("cri-dockerd listens on %q", got)
		}
	})
	t.Run("a memory limit is enforced", func(t *testing.T) { w.limitsMemory(t, vmWorker) })
	t.Run("the second plan is empty", func(t *testing.T) { w.unchanged(t) })
	t.Run("a host port works again after a firewall flush", func(t *testing.T) {
		// As after a reboot, no rule in FORWARD jumps to DOCKER-USER.
		w.ssh(t, vmControlPlane, "iptables -w -P FORWARD DROP && iptables -w -F && iptables -w -t nat -F && systemctl start kinstall-repair.service")
		eventually(t, vmWait, "an answer from the host port", func() string {
			if r := w.inWeb(t, vmWorker, "fetch http://10.93.0.11:8088/passwd"); r.code != 0 {
				return r.String()
			}
			return ""
		})
	})
}
