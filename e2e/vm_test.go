package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// The hosts of testdata/vm.hcl.
const (
	vmControlPlane = "taishan"
	vmWorker       = "emei"
)

// vmWait limits each wait for an emulated machine.
const vmWait = 5 * time.Minute

// newVMWorld boots the machines of testdata/vm.hcl, with the given release for the worker.
func newVMWorld(t *testing.T, name, release string) *world {
	t.Helper()
	partOf(t, "vm")
	w := newMixedWorld(t, name, map[string]string{vmWorker: release}, "testdata/vm.hcl", operatorPart)
	w.keepConntrackLimits(t, vmControlPlane)
	return w
}

// keepConntrackLimits stops kube-proxy in a container from setting the conntrack limits, which
// belong to the shared kernel. The inventory can't do this for one host, and virtual machines must
// run with the defaults.
func (w *world) keepConntrackLimits(t *testing.T, container string) {
	t.Helper()
	w.ssh(t, container, `mkdir -p /etc/systemd/system/kube-proxy.service.d && cat >/etc/systemd/system/kube-proxy.service.d/lab.conf <<'END'
[Service]
ExecStartPre=/usr/bin/nsenter --target 1 --mount sh -c '{ cat /var/lib/kube-proxy/config.yaml; echo "conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}"; } >/run/kube-proxy.yaml'
BindReadOnlyPaths=-/run/kube-proxy.yaml:/var/lib/kube-proxy/config.yaml
END`)
}

// vmWorkload is a web server on each node, which answers with its node's name, and a Service for
// these servers.
var vmWorkload = `
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
` + onEachNode("web", `[sh, -c, "trap 'exit 0' TERM; mkdir -p /www && echo $NODE >/www/index.html && httpd -f -p 8080 -h /www & wait"]`) +
	`        env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
`

// inWeb runs a shell script in a node's pod of vmWorkload.
func (w *world) inWeb(t *testing.T, node, script string) result {
	t.Helper()
	r := w.kubectl(t, "get", "pods", "-l", "app=web", "--field-selector", "status.phase=Running,spec.nodeName="+node, "-o", "jsonpath={.items[0].metadata.name}")
	if r.code != 0 {
		return r
	}
	return w.kubectl(t, "--request-timeout=2m", "exec", r.stdout, "--", "sh", "-c", script)
}

// webAnswers creates vmWorkload. It then waits until the pod on each node reaches the pods of all
// nodes through the Service's DNS name.
func (w *world) webAnswers(t *testing.T, nodes ...string) {
	t.Helper()
	w.create(t, vmWorkload)
	for _, from := range nodes {
		eventually(t, vmWait, "answers from all nodes on "+from, func() string {
			r := w.inWeb(t, from, "for i in 1 2 3 4 5 6; do fetch http://web.default.svc.cluster.local. || exit; done")
			for _, to := range nodes {
				if r.code != 0 || !strings.Contains(r.stdout, to) {
					return r.String()
				}
			}
			return ""
		})
	}
}

// limitsMemory checks that the kernel of a node kills a container that exceeds its memory limit.
func (w *world) limitsMemory(t *testing.T, node string) {
	t.Helper()
	w.create(t, fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata: {name: greedy}
spec:
  nodeName: %s
  restartPolicy: Never
  containers:
  - name: toolbox
    image: kinstall.example/toolbox:1
    command: [sh, -c, "sleep 5; exec dd if=/dev/zero of=/dev/null bs=256M count=1"]
    resources: {limits: {memory: 64Mi}}
`, node))
	var code string
	eventually(t, vmWait, "the end of the container", func() string {
		if code = w.mustKubectl(t, "get", "pod", "greedy", "-o", "jsonpath={.status.containerStatuses[0].state.terminated.exitCode}"); code == "" {
			return "it has not ended"
		}
		return ""
	})
	// Ask the kernel, because containerd sometimes misses the event, and reports Error instead of OOMKilled.
	if log := w.ssh(t, node, "journalctl -k -o cat -g 'Memory cgroup out of memory' || true"); code != "137" || !strings.Contains(log, "(dd)") {
		t.Errorf("a container that exceeds its memory limit exited with %s; the kernel logged:\n%s", code, log)
	}
	w.mustKubectl(t, "delete", "pod", "greedy", "--wait=false")
}

// cutPowerWhen cuts the power of a machine as soon as a shell condition holds there. It then kills
// the background command, and boots the machine again.
func (w *world) cutPowerWhen(t *testing.T, b *background, machine, condition string) {
	t.Helper()
	holds(t, w, b, 3*vmWait, []string{machine}, condition)
	if err := w.lab.Stop(t.Context(), machine); err != nil {
		t.Fatal(err)
	}
	b.kill(t)
	if err := w.lab.Start(t.Context(), machine); err != nil {
		t.Fatal(err)
	}
}
