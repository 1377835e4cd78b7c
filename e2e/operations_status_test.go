package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestOperationsStatus breaks cluster functions while all components keep running. Status and plan
// must name the cause, and apply must make the repairs that are safe.
func TestOperationsStatus(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-health", kubernetes("health")...)
	w.apply(t)
	statusHealthy(t, w)
	for _, c := range []struct {
		name string
		test func(*testing.T, *world)
	}{
		{"a validating webhook without pods", statusValidatingWebhook},
		{"a mutating webhook in one namespace", statusMutatingWebhook},
		{"policies that deny the test pod", statusPolicies},
		{"an unavailable APIService", statusAPIService},
		{"kube-dns with another address", statusDNSAddress},
		{"CoreDNS without its RBAC", statusDNSRBAC},
		{"sshd forbids the tunnel", statusNoTunnel},
		{"sandboxes fail on one node", statusSandboxes},
		{"image layers deleted", statusImageLayers},
		{"image layers deleted before a reboot", statusImageLayersAndReboot},
		{"default RBAC deleted and CoreDNS gets 401", statusRBACAndToken},
		{"a scheduler that hangs", statusScheduler},
		{"containerd is reset by hand", statusContainerdReset},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(t, w) })
	}
}

// statusOneLine returns the output as one line.
func statusOneLine(r result) string { return strings.Join(strings.Fields(r.stdout), " ") }

// statusHealthy checks that `kinstall status` and `kinstall plan` report no problems. It does not
// wait or retry.
func statusHealthy(t *testing.T, w *world) {
	t.Helper()
	if r := w.run(t, "status", w.inventory); r.code != 0 || !strings.HasPrefix(r.stdout, "healthy: ") {
		t.Errorf("status of a healthy cluster: %s", r)
	}
	w.unchanged(t)
}

// statusFinds checks that a fault is reported. It waits until `kinstall status` prints the first of
// the given texts. It then checks that both `kinstall status` and `kinstall plan` print all the
// texts, and returns both outputs as one line.
func statusFinds(t *testing.T, w *world, want ...string) string {
	t.Helper()
	var status result
	eventually(t, 75*time.Second, "status shows "+want[0], func() string {
		if status = w.run(t, "status", w.inventory); status.code != 1 || !strings.Contains(statusOneLine(status), want[0]) {
			return status.String()
		}
		return ""
	})
	plan := w.run(t, "plan", "-detailed-exitcode", w.inventory)
	top, _, _ := strings.Cut(status.stdout, "\n\n")
	t.Logf("status:\n%s\nplan: %s", top, plan)
	if plan.code != 2 || strings.Contains(plan.stdout, "No changes") {
		t.Errorf("plan exits with %d, want 2 and no \"No changes\"", plan.code)
	}
	for _, text := range want {
		if !strings.Contains(statusOneLine(status), text) || !strings.Contains(statusOneLine(plan), text) {
			t.Errorf("status and plan must both show %q", text)
		}
	}
	return statusOneLine(status) + " " + statusOneLine(plan)
}

// statusWebhook returns an admission webhook for new pods. The webhook's Service has no endpoints.
func statusWebhook(kind, selectors string) string {
	return fmt.Sprintf(`apiVersion: v1
kind: Service
metadata: {name: guard}
spec: {selector: {app: guard}, ports: [{port: 443}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: %sWebhookConfiguration
metadata: {name: guard}
webhooks:
- name: pods.guard.example
  admissionReviewVersions: [v1]
  sideEffects: None
  failurePolicy: Fail
  timeoutSeconds: 2
  clientConfig: {service: {namespace: default, name: guard}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  %s
`, kind, selectors)
}

func statusValidatingWebhook(t *testing.T, w *world) {
	w.create(t, statusWebhook("Validating", ""))
	defer w.mustKubectl(t, "delete", "validatingwebhookconfiguration", "guard")
	statusFinds(t, w, "pods can't be created", "pods.guard.example", "default/guard has no ready endpoints", "kubectl edit validatingwebhookconfiguration guard")
	w.apply(t) // apply is not blocked, and does not change the user's webhook
}

func statusMutatingWebhook(t *testing.T, w *world) {
	w.create(t, statusWebhook("Mutating", "namespaceSelector: {matchLabels: {mesh: enabled}}\n  objectSelector: {matchLabels: {sidecar: wanted}}"))
	defer w.mustKubectl(t, "delete", "mutatingwebhookconfiguration", "guard")
	w.unchanged(t) // the webhook selects no namespace yet
	w.create(t, "apiVersion: v1\nkind: Namespace\nmetadata: {name: shop, labels: {mesh: enabled}}\n")
	statusFinds(t, w, "in namespace shop", "MutatingWebhookConfiguration guard")
}

func statusPolicies(t *testing.T, w *world) {
	w.mustKubectl(t, "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
	defer w.mustKubectl(t, "label", "namespace", "default", "pod-security.kubernetes.io/enforce-")
	if r := w.run(t, "status", w.inventory); r.code != 0 || strings.Contains(r.stdout, "denied") {
		t.Errorf("the test pod must meet the restricted standard: %s", r)
	}
	w.mustKubectl(t, "create", "quota", "none", "--hard=pods=0")
	defer w.mustKubectl(t, "delete", "quota", "none")
	eventually(t, 30*time.Second, "the quota denies the test pod", func() string {
		if r := w.run(t, "status", w.inventory); !strings.Contains(statusOneLine(r), "exceeded quota") {
			return r.String()
		}
		return ""
	})
	statusHealthy(t, w)
}

func statusAPIService(t *testing.T, w *world) {
	w.create(t, `apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1beta1.metrics.k8s.io}
spec: {group: metrics.k8s.io, version: v1beta1, groupPriorityMinimum: 100, versionPriority: 100, service: {namespace: kube-system, name: metrics-server}}
`)
	defer w.mustKubectl(t, "delete", "apiservice", "v1beta1.metrics.k8s.io")
	statusFinds(t, w, "APIService v1beta1.metrics.k8s.io is unavailable", "kubectl -n kube-system describe service metrics-server")
}

func statusDNSAddress(t *testing.T, w *world) {
	const address = "jsonpath={.spec.clusterIP}"
	w.mustKubectl(t, "-n", "kube-system", "delete", "service", "kube-dns")
	w.create(t, `apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec: {selector: {k8s-app: kube-dns}, ports: [{name: dns, port: 53, protocol: UDP}]}
---
apiVersion: v1
kind: Service
metadata: {name: squatter}
spec: {clusterIP: 10.96.0.10, ports: [{port: 80}]}
`)
	wrong := w.mustKubectl(t, "-n", "kube-system", "get", "service", "kube-dns", "-o", address)
	statusFinds(t, w, "Service default/squatter has taken the address")
	w.mustKubectl(t, "delete", "service", "squatter")

	output := statusFinds(t, w, "kube-dns has the address "+wrong, "recreates the Service")
	if strings.Contains(output, "firewall") || strings.Contains(output, "may not change") {
		t.Error("status or plan names the wrong cause")
	}
	w.apply(t)
	if got := w.mustKubectl(t, "-n", "kube-system", "get", "service", "kube-dns", "-o", address); got != "10.96.0.10" {
		t.Errorf("kube-dns has the address %s", got)
	}
	statusHealthy(t, w)
}

func statusDNSRBAC(t *testing.T, w *world) {
	w.mustKubectl(t, "delete", "clusterrolebinding", "system:coredns")
	statusFinds(t, w, "CoreDNS can't read the API", "may not watch services")
	w.apply(t)
	statusHealthy(t, w)
}

func statusNoTunnel(t *testing.T, w *world) {
	w.ssh(t, "master", reloadingSSHD("sed -i '1i AllowTcpForwarding no' /etc/ssh/sshd_config && systemctl reload ssh"))
	var status result
	eventually(t, 30*time.Second, "sshd has reloaded", func() string {
		if status = w.run(t, "status", w.inventory); status.code != 1 {
			return status.String()
		}
		return ""
	})
	plan := w.run(t, "plan", w.inventory)
	w.ssh(t, "master", reloadingSSHD("sed -i 1d /etc/ssh/sshd_config && systemctl reload ssh"))
	t.Logf("status: %s", status)
	if !strings.HasPrefix(status.stdout, "unknown: ") || strings.Contains(status.stdout, "critical") || strings.Contains(status.stdout, "error:") {
		t.Error("status must report unknown, and no defect")
	}
	if plan.code == 0 || !strings.Contains(plan.stdout, "unknown: ") {
		t.Errorf("plan: %s", plan)
	}
	w.settles(t, 30*time.Second, "after sshd allows the tunnel again")
}

// statusPod creates a pod on the worker. The returned function waits until it is ready.
func statusPod(t *testing.T, w *world, name string) (wait func()) {
	t.Helper()
	w.create(t, fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  nodeSelector: {kubernetes.io/hostname: worker}
  terminationGracePeriodSeconds: 1
  containers: [{name: toolbox, image: "kinstall.example/toolbox:1", imagePullPolicy: Never, command: [sleep, "3600"]}]
`, name))
	return func() {
		t.Helper()
		if r := w.kubectl(t, "wait", "--for=condition=Ready", "pod/"+name, "--timeout=60s", "--request-timeout=0"); r.code != 0 {
			t.Errorf("pod %s does not start: %s", name, w.kubectl(t, "describe", "pod", name))
		}
	}
}

func statusSandboxes(t *testing.T, w *world) {
	w.ssh(t, "worker", `mv /usr/local/sbin/runc /usr/local/sbin/runc.real && printf '#!/bin/sh\ncase "$*" in *" create "*) echo "out of session keys" >&2; exit 1 ;; esac\nexec /usr/local/sbin/runc.real "$@"\n' >/usr/local/sbin/runc && chmod +x /usr/local/sbin/runc`)
	wait := statusPod(t, w, "stuck")
	defer func() {
		w.ssh(t, "worker", "mv /usr/local/sbin/runc.real /usr/local/sbin/runc")
		wait()
		w.apply(t)
		statusHealthy(t, w) // the old failure events still exist, but must not be reported
	}()
	statusFinds(t, w, "worker: new pods can't start: the sandbox of pod default/stuck fails", "kubectl cordon worker")
}

func statusImageLayers(t *testing.T, w *world) {
	w.ssh(t, "worker", "rm -rf /var/lib/containerd/io.containerd.snapshotter.v1.*/snapshots/*")
	statusFinds(t, w, "worker: new pods can't start: image layers were deleted", "kinstall apply") // the fault is reported before any pod has failed
	wait := statusPod(t, w, "after-layers")
	t.Logf("apply: %s", w.apply(t))
	statusHealthy(t, w)
	wait()
}

func statusImageLayersAndReboot(t *testing.T, w *world) {
	w.ssh(t, "worker", "rm -rf /var/lib/containerd/io.containerd.snapshotter.v1.*/snapshots/*")
	if err := w.lab.Reboot(t.Context(), "worker"); err != nil {
		t.Fatal(err)
	}
	statusFinds(t, w, "worker: new pods can't start: image layers were deleted", "kinstall apply")
	t.Logf("apply: %s", w.apply(t))
	statusPod(t, w, "after-reboot")()
	w.settles(t, time.Minute, "after the repair")
}

// statusRBACAndToken deletes default RBAC rules and CoreDNS's service account. The first apply
// restarts the API server to restore the rules. The restart closes CoreDNS's watches, so CoreDNS
// must authenticate again, and its token is rejected. The second apply fixes this by restarting
// CoreDNS.
func statusRBACAndToken(t *testing.T, w *world) {
	w.mustKubectl(t, "delete", "clusterrolebinding", "system:controller:replicaset-controller")
	w.mustKubectl(t, "patch", "clusterrole", "system:controller:job-controller", "--type=merge", "-p", `{"rules":[]}`)
	w.mustKubectl(t, "-n", "kube-system", "delete", "serviceaccount", "coredns")
	output := statusFinds(t, w, "ClusterRoleBinding system:controller:replicaset-controller is missing", `job-controller no longer grants "create pods"`, "ServiceAccount coredns was deleted")
	if strings.Contains(output, "restarts CoreDNS") {
		t.Error("the plan restarts CoreDNS although no pod can be created")
	}
	t.Logf("apply: %s", w.apply(t))
	w.mustKubectl(t, "get", "clusterrolebinding", "system:controller:replicaset-controller")
	statusFinds(t, w, "Unauthorized", "CoreDNS can't read the API", "restarts CoreDNS")
	t.Logf("apply: %s", w.apply(t))
	statusHealthy(t, w)
}

func statusScheduler(t *testing.T, w *world) {
	w.ssh(t, "master", `kill -STOP "$(pidof kube-scheduler)"`)
	wait := statusPod(t, w, "unscheduled")
	statusFinds(t, w, "kube-scheduler runs but does not act", "restarts it on master")
	t.Logf("apply: %s", w.apply(t))
	statusHealthy(t, w)
	wait()
}

// statusContainerdReset damages containerd in a way that apply can't repair, and then follows the
// manual procedure in docs/guides/status.md.
func statusContainerdReset(t *testing.T, w *world) {
	w.ssh(t, "worker", "rm -rf /var/lib/containerd/io.containerd.snapshotter.v1.overlayfs")
	w.ssh(t, "worker", "systemctl stop kubelet containerd && mkdir /var/lib/containerd/old && mv /var/lib/containerd/io.containerd.* /var/lib/containerd/old/")
	if err := w.lab.Reboot(t.Context(), "worker"); err != nil {
		t.Fatal(err)
	}
	wait := statusPod(t, w, "after-reset")
	t.Logf("apply: %s", w.apply(t))
	wait()
	w.settles(t, time.Minute, "after the reboot")
}
