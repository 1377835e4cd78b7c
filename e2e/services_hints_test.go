package e2e

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/e2e/components"
)

// freezeEndpoints makes the API server reject every change to the endpoints of the Service "frozen".
const freezeEndpoints = `apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: frozen}
spec:
  matchConstraints:
    objectSelector: {matchLabels: {kubernetes.io/service-name: frozen}}
    resourceRules: [{apiGroups: [discovery.k8s.io], apiVersions: [v1], operations: [UPDATE], resources: [endpointslices]}]
  validations: [{expression: "false"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: frozen}
spec: {policyName: frozen, validationActions: [Deny]}
`

// TestAvailabilityHints makes maintenance stop for a workload, and follows each hint to the end of the run.
func TestAvailabilityHints(t *testing.T) {
	partOf(t, "availability")
	previous, current := fmt.Sprintf("%q", components.PreviousKubernetes), fmt.Sprintf("%q", components.Default().Kubernetes)
	w := newServiceWorld(t, "e2e-hints", nil, previous, current, `, taishan = "23"`, "", `"4m"`, `"30s"`, `"5m"`, `"30s"`)
	w.apply(t)
	says := func(t *testing.T, code int, command string, patterns ...string) string {
		t.Helper()
		r := w.run(t, strings.Fields(strings.Replace(command, " ", " "+w.inventory+" ", 1))...)
		said := oneLine(r.stdout + r.stderr)
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(said) {
				t.Errorf("%s does not say %q", command, pattern)
			}
		}
		if t.Log(r); r.code != code {
			t.Fatalf("%s: want exit code %d", command, code)
		}
		return said
	}
	const reboot = "reboot -yes -limit huashan"
	hint := regexp.MustCompile(` -accept-outage \S+`).FindString
	// onHuashan starts Deployments while the other worker is cordoned, and deletes them after the test.
	onHuashan := func(t *testing.T, manifest string, test func()) {
		t.Helper()
		defer w.mustKubectl(t, "delete", "--request-timeout=1m", "--cascade=foreground", "deployments,pdb", "--all")
		w.mustKubectl(t, "cordon", "kunlun")
		w.create(t, manifest)
		w.awaitWorkloads(t, "default", strings.Fields(w.mustKubectl(t, "get", "deployments", "-o", "name"))...)
		w.mustKubectl(t, "uncordon", "kunlun")
		test()
	}

	t.Run("a budget, and replicas that must stay near a pinned pod", func(t *testing.T) {
		near := "affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: cache}}}]}}"
		onHuashan(t, webServers("Deployment", "cache", "cache", "", pinnedTo("huashan"))+webServers("Deployment", "near", "near", "replicas: 2", near)+
			"---\n{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: cache}, spec: {minAvailable: 1, selector: {matchLabels: {app: cache}}}}", func() {
			says(t, 1, reboot, "was not drained: the disruption budget cache forbids evicting", "relax the budget")
			w.mustKubectl(t, "patch", "pdb", "cache", "-p", `{"spec": {"minAvailable": 0}}`)
			said := says(t, 1, reboot, `pod default/near-\S+ has no node: .*affinity`)
			says(t, 0, reboot+hint(said), `Service default/near had no ready endpoint for \S+ s \(announced\)`)
		})
	})
	t.Run("a webhook's deadlock, a bare pod, a Job and two budgets", func(t *testing.T) {
		pod := fmt.Sprintf("{restartPolicy: Never, %s, containers: [{name: a, image: %q}]}", pinnedTo("huashan"), components.Admit)
		const budget = "\n---\n{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: %s}, spec: {minAvailable: 0, selector: {matchLabels: {app: twice}}}}"
		onHuashan(t, webServers("Deployment", "twice", "twice", "", "")+
			"\n---\n{apiVersion: v1, kind: Pod, metadata: {name: bare}, spec: "+strings.Replace(pod, "Never", "Always", 1)+"}"+
			"\n---\n{apiVersion: batch/v1, kind: Job, metadata: {name: train}, spec: {template: {spec: "+pod+"}}}", func() {
			defer w.mustKubectl(t, "delete", "--request-timeout=1m", "validatingwebhookconfiguration/admit", "job/train", "namespace/policy")
			// The pod must be ready first, because Kubernetes updates only one of its budgets when it changes.
			w.create(t, fmt.Sprintf(budget+budget, "a", "b"))
			w.installWebhook(t, "huashan")
			patch := func(field string) {
				w.mustKubectl(t, "patch", "validatingwebhookconfiguration/admit", "-p", `{"webhooks": [{"name": "pods.policy.example", `+field+`}]}`)
			}
			patch(`"namespaceSelector": null`)
			says(t, 1, reboot, "rejects its own new pod", "set the webhook's failurePolicy to Ignore", "kubectl delete pod -n default bare")
			patch(`"failurePolicy": "Ignore"`)
			w.mustKubectl(t, "delete", "pod", "-n", "default", "bare")
			w.edit(t, "rollout {", "rollout {\nwait_for_jobs = \"2s\"")
			says(t, 1, reboot, "Job default/train is still running in pod train-", "remove wait_for_jobs", "delete all but one")
			w.edit(t, `wait_for_jobs = "2s"`, "")
			w.mustKubectl(t, "delete", "pdb", "b")
			says(t, 0, reboot, "Job default/train is interrupted")
		})
	})
	t.Run("a run that was killed while its kubelet was stopped resumes", func(t *testing.T) {
		if err := w.rebootWatching(t, func(kinstall *exec.Cmd, e rebootEvent) {
			if strings.HasSuffix(e.Text, "to finish their requests") {
				_ = kinstall.Process.Kill()
			}
		}, "-limit", "huashan"); err == nil {
			t.Fatal("the run was not killed")
		}
		w.ssh(t, "huashan", "! systemctl is-active kubelet && systemctl is-active kinstall-start-kubelet.timer")
		says(t, 0, reboot)
		w.ssh(t, "huashan", "systemctl is-active kubelet && ! systemctl is-active kinstall-start-kubelet.timer")
	})
	t.Run("an image that only the old node has", func(t *testing.T) {
		w.ssh(t, "huashan", "ctr -n k8s.io images tag "+components.Admit+" gone.example/app:1")
		onHuashan(t, strings.Replace(webServers("Deployment", "lost", "lost", "", ""), components.Admit, "gone.example/app:1", 1), func() {
			said := says(t, 1, reboot, `pod default/lost-\S+ on kunlun is not ready: \w*ImagePull`, "Service default/lost still has no ready endpoint")
			says(t, 0, reboot+hint(said), "already rebooted")
		})
	})
	t.Run("a drained node's pod that can't start elsewhere", func(t *testing.T) {
		const image, role = "gone.example/app:2", `roles    = ["worker"]`
		const drained = role + "\n" + `state = each.key == "huashan" ? "drained" : "active"`
		w.ssh(t, "huashan", "ctr -n k8s.io images tag "+components.Admit+" "+image)
		onHuashan(t, strings.Replace(webServers("Deployment", "moved", "moved", "", ""), components.Admit, image, 1), func() {
			w.edit(t, role, drained)
			defer func() { w.edit(t, drained, role); w.apply(t) }()
			says(t, 1, "apply -yes", `pod default/moved-\S+ on kunlun is not ready: \w*ImagePull`, "repair the application")
			w.ssh(t, "kunlun", "ctr -n k8s.io images tag "+components.Admit+" "+image)
			says(t, 0, "apply -yes")
			w.awaitWorkloads(t, "default", "deployment/moved")
		})
	})
	t.Run("a pod that does not leave its Service", func(t *testing.T) {
		w.create(t, webServers("DaemonSet", "frozen", "frozen", "", ""))
		w.awaitWorkloads(t, "default", "daemonset/frozen")
		w.mustKubectl(t, "wait", "endpointslices", "-l", "kubernetes.io/service-name=frozen", "--for=jsonpath={.endpoints[0].conditions.ready}=true")
		w.mustKubectl(t, "wait", "endpointslices", "-l", "kubernetes.io/service-name=frozen", "--for=jsonpath={.endpoints[1].conditions.ready}=true")
		w.create(t, freezeEndpoints)
		defer w.mustKubectl(t, "delete", "--request-timeout=1m", "validatingadmissionpolicybinding,validatingadmissionpolicy,daemonset,service", "frozen")
		said := says(t, 1, reboot, `the pods on huashan did not leave their Services: .*Service default/frozen still has the endpoint frozen-`)
		w.ssh(t, "huashan", "systemctl is-active kubelet")
		says(t, 0, reboot+hint(said))
	})
	t.Run("a pod that sets nodeName, and is the only one with a port", func(t *testing.T) {
		named := strings.NewReplacer("{name: a,", "{name: a, ports: [{name: admin, containerPort: 8080}],", "[{port: 8080}]", "[{name: http, port: 8080}, {name: admin, port: 81, targetPort: admin}]")
		onHuashan(t, webServers("Deployment", "plain", "ports", "", "nodeName: kunlun")+named.Replace(webServers("Deployment", "named", "ports", "", "nodeName: huashan")), func() {
			said := says(t, 0, reboot+" -accept-outage Deployment/default/plian", "did you mean Deployment/default/plain",
				"Service default/ports:admin is down while huashan reboots: .* it sets nodeName", `Service default/ports:admin had no ready endpoint for \S+ s \(announced\)`)
			if strings.Contains(said, "Service default/ports had") {
				t.Error("the other port counts as down")
			}
		})
	})
	t.Run("an outage that was not announced stops the run", func(t *testing.T) {
		onHuashan(t, webServers("Deployment", "web", "web", "replicas: 2", ""), func() {
			var failure string
			err := w.rebootWatching(t, func(_ *exec.Cmd, e rebootEvent) {
				switch failure += e.Error; {
				case e.Host == "huashan" && e.Text == "rebooting":
					w.mustKubectl(t, "delete", "pods", "-l", "app=web", "--wait=false")
				case e.Host == "kunlun" && e.Event == "started":
					t.Error("the next batch has begun")
				}
			}, "-limit", "huashan,kunlun")
			if err == nil || !strings.Contains(failure, "Service default/web had no ready endpoint, which the plan did not announce") {
				t.Fatalf("%v: %s", err, failure)
			}
			says(t, 0, reboot+",kunlun", "saw no Service lose")
		})
	})
	t.Run("a workload does not block the return to its version", func(t *testing.T) {
		bundle := "volumes: [{name: ca, projected: {sources: [{clusterTrustBundle: {signerName: kubernetes.io/kube-apiserver-serving, labelSelector: {}, path: ca.crt}}]}}], "
		manifest := webServers("Deployment", "trusting", "trusting", "", bundle+pinnedTo("huashan"))
		onHuashan(t, strings.Replace(manifest, "{name: a,", "{name: a, volumeMounts: [{name: ca, mountPath: /ca}],", 1), func() {
			w.edit(t, current, previous)
			says(t, 1, "apply -yes", "clusterTrustBundle needs ClusterTrustBundleProjection", `pod default/trusting-\S+ on huashan is not ready`)
			w.edit(t, previous, current)
			says(t, 0, "apply -yes")
			w.awaitWorkloads(t, "default", "deployment/trusting")
		})
	})
	t.Run("a rotation announces its restarts in the first plan", func(t *testing.T) {
		onHuashan(t, webServers("Deployment", "recreated", "recreated", "replicas: 2, strategy: {type: Recreate}", "")+webServers("Deployment", "surging", "surging", "", ""), func() {
			said := says(t, 0, "rotate service-account -dry-run", "Stage 1 of 3", "must restart before stage 3", "for new controllers", "Service default/recreated is down while its pods restart")
			if said += says(t, 0, "rotate service-account -yes", `Service default/recreated had no ready endpoint for \S+ s \(announced\)`); strings.Contains(said, "Service default/surging") {
				t.Error("a rolling update counts as an outage")
			}
		})
	})
	t.Run("a removed node's DaemonSet pod loses no request", func(t *testing.T) {
		w.mustKubectl(t, "delete", "services", "--field-selector=metadata.name!=kubernetes")
		w.create(t, webServers("DaemonSet", "ingress", "ingress", "", ""))
		w.awaitWorkloads(t, "default", "daemonset/ingress")
		w.edit(t, `, kunlun = "22"`, "")
		w.maintain(t, "shaolin", nil, "apply")
	})
}
