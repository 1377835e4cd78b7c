package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// TestCommands runs the main path of the commands that operate a cluster, on one control-plane node
// and one worker with an application. The longer targets test their failures and high availability.
// Other tests of `make test-lab` cover the remaining commands: TestTeam recovers, and TestImportAndGrow imports.
func TestCommands(t *testing.T) {
	w := newRecoveryWorld(t, "e2e-commands", "single")
	w.edit(t, `host "taishan"`, songshan+`host "taishan"`)
	w.edit(t, "kubelet {\n", "kubelet {\n  serving_certificates = \"requested\"\n")
	if err := w.lab.Up(t.Context(), w.machines(t)); err != nil {
		t.Fatal(err)
	}
	hosts := []string{"songshan", "taishan"}
	onEachHost := func(t *testing.T, script string) (lines [][]string) {
		t.Helper()
		for _, host := range hosts {
			lines = append(lines, slices.Sorted(strings.SplitSeq(w.ssh(t, host, script), "\n")))
		}
		return lines
	}
	fresh := onEachHost(t, machineScript)
	// works checks the application, the plan and the status after a command.
	works := func(t *testing.T) {
		t.Helper()
		eventually(t, 2*time.Minute, "a pod reaches the Service by its name", func() string {
			if r := w.kubectl(t, "exec", "deployment/web", "--", "fetch", "http://web.default.svc.cluster.local./"); !strings.HasPrefix(r.stdout, "web-") {
				return r.String()
			}
			return ""
		})
		w.settles(t, 2*time.Minute, "after the command")
		eventually(t, 2*time.Minute, "the cluster is healthy", func() string {
			if r := w.run(t, "status", w.inventory); r.code != 0 || !strings.HasPrefix(r.stdout, "healthy: ") {
				return r.String()
			}
			return ""
		})
	}
	tell(t, []chapter{
		{"validate and bundle", func(t *testing.T) {
			w.mustRun(t, "validate", w.inventory)
			w.mustRun(t, "bundle", w.inventory, "-out", "site")
			w.edit(t, "source = var.mirror", `source = "site"`)
		}},
		{"a saved plan is reviewed and applied", func(t *testing.T) {
			w.mustRun(t, "plan", w.inventory, "-out", "first.plan")
			for command, want := range map[string]string{
				"show first.plan":  "# host songshan",
				"graph first.plan": "etcd.service",
				"explain first.plan taishan/unit:etcd.service": "systemctl",
			} {
				if r := w.mustRun(t, strings.Fields(command)...); !strings.Contains(r.stdout, want) {
					t.Errorf("%s does not print %q: %s", command, want, r)
				}
			}
			w.mustRun(t, "apply", "first.plan")
			w.create(t, twoReplicas)
			works(t)
		}},
		{"status and approve", func(t *testing.T) {
			w.ssh(t, "songshan", "systemctl stop kubelet && rm /var/lib/kubelet/pki/kubelet-server-*")
			if r := w.run(t, "status", w.inventory); r.code != 1 || !strings.Contains(r.stdout, "kubelet") {
				t.Errorf("status with a stopped kubelet: %s", r)
			}
			w.run(t, "status", w.inventory, "-support-bundle", filepath.Join(w.dir, "support.tgz"))
			for _, log := range []string{"songshan/kubelet.service", "taishan/etcd.service", "taishan/kube-apiserver"} {
				if r := w.exec(t, "tar", "-xzOf", filepath.Join(w.dir, "support.tgz"), "kinstall-support/logs/"+log+".log"); strings.Count(r.stdout, "\n") < 10 {
					t.Errorf("the support bundle lacks the log of %s: %s", log, r)
				}
			}
			w.ssh(t, "songshan", "systemctl start kubelet")
			eventually(t, time.Minute, "the kubelet gets a serving certificate", func() string {
				r := w.mustRun(t, "approve", w.inventory)
				if w.kubectl(t, "get", "--raw", "/api/v1/nodes/songshan/proxy/healthz").stdout != "ok" {
					return r.String()
				}
				return ""
			})
		}},
		// A static pod's UID depends only on its manifest, so the new pod has the UID of the old one.
		{"apply restores the manifest of a pod that has just stopped", func(t *testing.T) {
			w.ssh(t, "taishan", "sed -i 's/^kind: Pod$/kind: Invalid/' /etc/kubernetes/manifests/kube-scheduler.yaml")
			eventually(t, time.Minute, "the scheduler stops", func() string { return w.ssh(t, "taishan", "pidof kube-scheduler || true") })
			w.apply(t)
			works(t)
		}},
		{"backup and restore", func(t *testing.T) {
			w.mustKubectl(t, "create", "secret", "generic", "before")
			w.recoveryStep(t, 0, `kinstall backup lab.hcl -out wuxia.backup`)
			w.mustKubectl(t, "delete", "secret", "before")
			w.mustKubectl(t, "create", "secret", "generic", "after")
			w.recoveryStep(t, 0, `kinstall restore lab.hcl wuxia.backup`)
			if secrets := w.mustKubectl(t, "get", "secrets", "-o", "name"); secrets != "secret/before" {
				t.Errorf("the Secrets are %q, want only the one from before the backup", secrets)
			}
			works(t)
		}},
		{"rotate", func(t *testing.T) {
			ca := func() string { return string(must(os.ReadFile(filepath.Join(w.dir, "pki/kubernetes-ca.crt")))) }
			old := ca()
			w.mustRun(t, "rotate", "-yes", w.inventory, "kubernetes")
			if ca() == old {
				t.Error("pki/ has the old CA")
			}
			for _, host := range hosts {
				if w.ssh(t, host, "cat /etc/kubernetes/pki/ca.crt") != strings.TrimSpace(ca()) {
					t.Errorf("%s does not trust exactly the new CA", host)
				}
			}
			if r := w.kubectl(t, "--insecure-skip-tls-verify", "get", "nodes"); r.code == 0 || !strings.Contains(r.stderr, "logged in") && !strings.Contains(r.stderr, "credentials") {
				t.Errorf("a client certificate from the old CA: %s", r)
			}
			w.kubeconfig = ""
			works(t)
		}},
		{"reboot", func(t *testing.T) {
			const bootID = "cat /proc/sys/kernel/random/boot_id"
			before := onEachHost(t, bootID)
			w.mustRun(t, "reboot", "-yes", w.inventory)
			for i, id := range onEachHost(t, bootID) {
				if slices.Equal(id, before[i]) {
					t.Errorf("%s was not rebooted", hosts[i])
				}
			}
			if cordoned := w.mustKubectl(t, "get", "nodes", "-o", "jsonpath={.items[?(@.spec.unschedulable)].metadata.name}"); cordoned != "" {
				t.Errorf("still cordoned: %s", cordoned)
			}
			works(t)
		}},
		{"the hosts renew certificates that expired while they were off", func(t *testing.T) {
			// A worker's client certificate is the credential for its other renewals.
			const client = "/var/lib/kubelet/pki/kubelet-client-current.pem"
			w.ssh(t, "songshan", "cp "+client+" /root/client.pem")
			w.bootWithExpiredCertificates(t, hosts...)
			w.ssh(t, "songshan", "cat /root/client.pem >"+client+" && rm /root/client.pem")
			// Don't wait for the timers: the worker requests, the other node signs, and the worker installs.
			eventually(t, 3*time.Minute, "the worker has a valid serving certificate", func() string {
				onEachHost(t, "systemctl start kinstall-renewal || true")
				if r := w.kubectl(t, "get", "--raw", "/api/v1/nodes/songshan/proxy/healthz"); r.stdout != "ok" {
					return r.String()
				}
				return ""
			})
			works(t)
		}},
		{"the hosts publish metrics", func(t *testing.T) {
			metrics := w.ssh(t, "taishan", "touch /run/reboot-required; systemctl start kinstall-renewal kinstall-metrics; rm /run/reboot-required; cat /run/kinstall-metrics/kinstall.prom")
			for _, want := range []string{`{path="/etc/kubernetes/pki/etcd/ca.crt"} \d{10}`, `{path="/var/lib/kubelet/pki/kubelet-client-current.pem"} \d{10}`,
				`renewal_success 1`, `snapshot_timestamp_seconds \d{10}`, `reboot_required 1`} {
				if !regexp.MustCompile(`(?m)^kinstall_local_\w*` + want + "$").MatchString(metrics) {
					t.Errorf("no line matches %s:\n%s", want, metrics)
				}
			}
			promtool := exec.Command("promtool", "check", "metrics")
			promtool.Stdin = strings.NewReader(metrics + "\n")
			if out, err := promtool.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrNotFound) {
				t.Errorf("promtool: %v\n%s", err, out)
			}
		}},
		{"status names a Node that the inventory lacks", func(t *testing.T) {
			w.create(t, "apiVersion: v1\nkind: Node\nmetadata: {name: stranger}\n")
			if r := w.run(t, "status", w.inventory); !strings.Contains(r.stdout, "the Node stranger is not in the inventory") {
				t.Errorf("status: %s", r)
			}
			w.mustKubectl(t, "delete", "node", "stranger")
		}},
		{"reset", func(t *testing.T) {
			w.mustRun(t, "reset", w.inventory, "-packages", "-confirm", "solo")
			if diff := cmp.Diff(fresh, onEachHost(t, machineScript)); diff != "" {
				t.Errorf("%s (-fresh +after the reset):\n%s", hosts, diff)
			}
		}},
	})
}
