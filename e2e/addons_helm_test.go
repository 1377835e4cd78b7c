package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestAddonsHelm tests the add-on behavior that needs running pods. Package provision tests the
// remaining behavior with only an API server.
func TestAddonsHelm(t *testing.T) {
	partOf(t, "addons")
	earlier := buildEarlier(t, "0d469c76")
	buildVersions(t, components.Previous())
	inMirror(t, (*components.Builder).BuildHelm)
	w := newWorld(t, "e2e-helm", kubernetes("single")...)
	// The earlier kinstall does not support the default Kubernetes version.
	w.edit(t, fmt.Sprintf("%q", components.Default().Kubernetes), fmt.Sprintf("%q", components.Previous().Kubernetes))
	w.pinPreviousEtcd(t)
	if !t.Run("add-ons of 0d469c76 are taken over", func(t *testing.T) { earlierAddons(t, w, filepath.Join(earlier, "kinstall")) }) {
		return
	}
	for _, c := range []struct {
		name string
		test func(*testing.T, *world)
	}{
		{"objects and hooks are the same as with helm", sameAsHelm},
		{"a failed hook fails the apply, and runs again", failedHook},
		{"a Job that removes itself does not fail the apply", selfDeletingJob},
		{"an add-on that is never ready holds up nothing else", neverReady},
		{"a refused pod fails the apply with the controller's message", refusedPods},
		{"the plan names the claims that a scale-down deletes", scaledClaims},
		{"-yes undoes neither a later apply nor a helm upgrade", helmUpgrade},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer w.setAddons(t)
			c.test(t, w)
		})
	}
}

// setAddons replaces the add-ons at the end of the inventory.
func (w *world) setAddons(t *testing.T, blocks ...string) {
	t.Helper()
	const marker = "\n# add-ons\n"
	content, err := os.ReadFile(w.inventory)
	if err != nil {
		t.Fatal(err)
	}
	rest, _, _ := strings.Cut(string(content), marker)
	w.write(t, rest+marker+strings.Join(blocks, ""))
}

// The method chart writes a Helm chart with one template, and returns an addon block that installs
// it.
func (w *world) chart(t *testing.T, name, template string, attributes ...string) string {
	t.Helper()
	w.put(t, name+"/Chart.yaml", []byte("apiVersion: v2\nname: "+name+"\nversion: 1.0.0\n"), 0o600)
	w.put(t, name+"/templates/all.yaml", []byte(template), 0o600)
	return fmt.Sprintf("addon %[1]q {\n  chart = %[1]q\n  namespace = %[1]q\n  %s\n}\n", name, strings.Join(attributes, "\n  "))
}

// The method manifest writes a manifest file, and returns an addon block that installs it.
func (w *world) manifest(t *testing.T, name, content string, attributes ...string) string {
	t.Helper()
	w.put(t, name+".yaml", []byte(content), 0o600)
	return fmt.Sprintf("addon %[1]q {\n  manifests = [\"%[1]s.yaml\"]\n  %s\n}\n", name, strings.Join(attributes, "\n  "))
}

func (w *world) helmCommand(t *testing.T) []string {
	return []string{filepath.Join(w.mirror.Dir, components.Helm), "--kubeconfig", w.administrator(t)}
}

// helm runs the real helm command, and expects success.
func (w *world) helm(t *testing.T, args string) string {
	t.Helper()
	r := w.exec(t, append(w.helmCommand(t), strings.Fields(args)...)...)
	if r.code != 0 {
		t.Fatalf("helm %s: %s", args, r)
	}
	return r.stdout
}

// expectRun runs kinstall, and checks its exit code and that its output contains the given text.
func (w *world) expectRun(t *testing.T, code int, words string, args ...string) {
	t.Helper()
	r := w.run(t, append(args, w.inventory)...)
	if r.code != code || !strings.Contains(strings.Join(strings.Fields(r.stdout+r.stderr), " "), words) {
		t.Errorf("want exit code %d and %q: %s", code, words, r)
	}
}

const toolboxContainer = `name: c, image: "kinstall.example/toolbox:1", imagePullPolicy: IfNotPresent`

func toolboxDeployment(name, container string) string {
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec: {terminationGracePeriodSeconds: 1, containers: [{command: [sleep, "100000"], %s}]}
`, name, container)
}

func toolboxJob(metadata, spec, script string) string {
	return fmt.Sprintf("---\napiVersion: batch/v1\nkind: Job\nmetadata: {%s}\nspec: {%s backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{%s, command: [sh, -c, %q]}]}}}\n",
		metadata, spec, toolboxContainer, script)
}

func earlierAddons(t *testing.T, w *world, earlier string) {
	template := toolboxDeployment("web", toolboxContainer) + toolboxJob("name: migrate, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}", "", "true") + `---
apiVersion: v1
kind: ServiceAccount
metadata: {name: migrate, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: conf}
data: {a: b{{ if .Values.debug }}, debug: "on"{{ end }} }
---
apiVersion: lamp.example/v1
kind: Lamp
metadata: {name: one}
`
	plain := w.manifest(t, "plain", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: plain}\n")
	w.setAddons(t, w.chart(t, "shop", template, "values = { debug = true }"), plain)
	w.put(t, "shop/crds/lamp.yaml", []byte(`apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: lamps.lamp.example}
spec:
  group: lamp.example
  scope: Cluster
  names: {kind: Lamp, plural: lamps}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
`), 0o600)
	today := w.kinstall
	w.kinstall = earlier
	w.apply(t)
	w.kinstall = today
	uids := func() string {
		const format = "jsonpath={.items[*].metadata.uid}"
		// List only the add-on's ReplicaSets. CoreDNS gets a new one, because its default version
		// and its readiness probe have changed.
		return w.mustKubectl(t, "get", "deployments,configmaps,serviceaccounts,lamps,crds", "-A", "-o", format) +
			" " + w.mustKubectl(t, "get", "replicasets", "-n", "shop", "-o", format)
	}
	before := uids()
	r := w.apply(t)
	if after := uids(); after != before {
		t.Errorf("objects were recreated:\n%s\n%s\n%s", before, after, r)
	}
	w.unchanged(t)
	if manifest := w.helm(t, "get manifest shop -n shop"); !strings.Contains(manifest, "kind: Lamp") {
		t.Errorf("helm get manifest:\n%s", manifest)
	}
	w.setAddons(t, w.chart(t, "shop", template), plain)
	w.apply(t)
	if data := w.mustKubectl(t, "get", "configmap", "conf", "-n", "shop", "-o", "jsonpath={.data}"); data != `{"a":"b"}` {
		t.Errorf("a field of the earlier version has survived: %s", data)
	}
}

// sameAsHelm installs, upgrades and removes one chart with both kinstall and helm. Each hook
// appends its name to a file on the node, and records whether the chart's ConfigMap exists at that
// time.
func sameAsHelm(t *testing.T, w *world) {
	template := toolboxDeployment("app", toolboxContainer+`, env: [{name: V, value: "{{ .Values.v }}"}]`) + `---
apiVersion: v1
kind: ConfigMap
metadata: {name: conf}
data: {v: "{{ .Values.v }}", revision: "{{ .Release.Revision }}", budget: "{{ .Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget" }}"}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: only-{{ .Values.v }}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: kept-{{ .Values.v }}, annotations: {helm.sh/resource-policy: keep}}
{{- range list "a pre-install 5 hook-succeeded" "b pre-install -1 before-hook-creation" "c post-install,post-upgrade 0 before-hook-creation" "only-upgrade pre-upgrade 0 hook-succeeded" "goodbye pre-delete 0 hook-succeeded" "gone post-delete 0 before-hook-creation" "selftest test 0 hook-succeeded" }}
{{- $h := splitList " " . }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ index $h 0 }}
  annotations: {helm.sh/hook: {{ index $h 1 | quote }}, helm.sh/hook-weight: {{ index $h 2 | quote }}, helm.sh/hook-delete-policy: {{ index $h 3 }}}
spec:
  template:
    spec:
      restartPolicy: Never
      volumes: [{name: log, hostPath: {path: /var/tmp}}, {name: conf, configMap: {name: conf, optional: true}}]
      containers:
      - {` + toolboxContainer + `, volumeMounts: [{name: log, mountPath: /log}, {name: conf, mountPath: /conf}],
         securityContext: {runAsUser: 0}, command: [sh, -c, 'echo {{ index $h 0 }}:$(cat /conf/v) >>/log/hooks-{{ $.Release.Namespace }}']}
{{- end }}
`
	for _, namespace := range []string{"twin", "by-helm"} {
		w.mustKubectl(t, "create", "namespace", namespace)
		w.mustKubectl(t, "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=privileged")
	}
	objects := func(namespace string) map[string]any {
		var list struct{ Items []map[string]any }
		printed := w.mustKubectl(t, "get", "deployments,configmaps,jobs", "-n", namespace, "-o", "json")
		if err := json.Unmarshal([]byte(strings.ReplaceAll(printed, namespace, "twin")), &list); err != nil {
			t.Fatal(err)
		}
		found := map[string]any{}
		for _, o := range list.Items {
			metadata, _ := o["metadata"].(map[string]any)
			name := fmt.Sprint(o["kind"], " ", metadata["name"])
			if found[name] = nil; o["kind"] != "Job" { // skip a Job's content, because its labels contain its UID
				annotations, _ := metadata["annotations"].(map[string]any)
				delete(annotations, "deployment.kubernetes.io/revision")
				found[name] = []any{metadata["labels"], annotations, o["spec"], o["data"]}
			}
		}
		return found
	}
	for _, stage := range []struct{ helm, value, hooks string }{
		{"install twin ./twin --set v=1", "1", "b: a: c:1"},
		{"upgrade twin ./twin --set v=2", "2", "only-upgrade:1 c:2"},
		{"uninstall twin", "", "goodbye:2 gone:"},
	} {
		if w.setAddons(t); stage.value != "" {
			w.setAddons(t, w.chart(t, "twin", template, "values = { v = "+stage.value+" }"))
		}
		w.apply(t)
		w.unchanged(t)
		w.helm(t, stage.helm+" -n by-helm")
		if diff := cmp.Diff(objects("by-helm"), objects("twin")); diff != "" {
			t.Errorf("after helm %s (-helm +kinstall):\n%s", stage.helm, diff)
		}
		for _, namespace := range []string{"by-helm", "twin"} {
			if ran := w.ssh(t, "taishan", "xargs </var/tmp/hooks-"+namespace+"; rm /var/tmp/hooks-"+namespace); ran != stage.hooks {
				t.Errorf("helm %s: the hooks in %s ran as %q, want %q", stage.helm, namespace, ran, stage.hooks)
			}
		}
	}
}

func failedHook(t *testing.T, w *world) {
	template := func(script string) string {
		return toolboxJob("name: migrate, annotations: {helm.sh/hook: pre-install}", "", script) + "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: conf}\n"
	}
	w.setAddons(t, w.chart(t, "failing", template("echo error: no database; exit 1")))
	w.expectRun(t, 1, "error: no database", "apply", "-yes")
	if found := w.mustKubectl(t, "get", "configmap", "conf", "-n", "failing", "--ignore-not-found"); found != "" {
		t.Errorf("the objects were created after the hook had failed: %s", found)
	}
	w.setAddons(t, w.chart(t, "failing", template("true")))
	w.expectRun(t, 0, "pre-install hook Job migrate", "apply", "-yes")
	w.mustKubectl(t, "get", "configmap", "conf", "-n", "failing")
}

func selfDeletingJob(t *testing.T, w *world) {
	w.setAddons(t, w.manifest(t, "ttl", toolboxJob("name: once", "ttlSecondsAfterFinished: 0,", "true")+
		toolboxDeployment("slow", toolboxContainer+`, readinessProbe: {exec: {command: ["true"]}, initialDelaySeconds: 15, periodSeconds: 2}`)))
	w.apply(t)
	if jobs := w.mustKubectl(t, "get", "jobs", "-o", "name"); jobs != "" {
		t.Errorf("the Job has not removed itself, so this proves nothing: %s", jobs)
	}
	w.unchanged(t)
}

// neverReady tests add-ons whose pods never become ready. Their timeout is one hour, so the test
// fails if kinstall waits for the full timeout.
func neverReady(t *testing.T, w *world) {
	const forever = `timeout = "1h"`
	stuck := func(generation string) string {
		return w.manifest(t, "stuck", toolboxDeployment("stuck", toolboxContainer+`, readinessProbe: {exec: {command: ["false"]}}, env: [{name: G, value: `+generation+`}]`), forever)
	}
	exists := func(object string) bool { return w.mustKubectl(t, "get", object, "--ignore-not-found") != "" }
	other := w.manifest(t, "other", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: other}\n")
	w.setAddons(t, other, w.manifest(t, "typo", toolboxDeployment("typo", `name: c, image: "kinstall.example/none:1", imagePullPolicy: Never`), forever))
	w.expectRun(t, 1, "can't start: ErrImageNeverPull", "apply", "-yes")

	for _, signal := range []os.Signal{os.Interrupt, os.Kill} {
		w.setAddons(t, other, stuck("first"))
		apply := w.lab.Exec(t.Context(), w.kinstall, "apply", "-yes", "-lock-timeout", "2m", w.inventory)
		if err := apply.Start(); err != nil {
			t.Fatal(err)
		}
		eventually(t, 2*time.Minute, "the apply waits for the Deployment", func() string {
			return map[bool]string{false: "it does not exist"}[exists("deployment/stuck")]
		})
		if err := apply.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
		if _ = apply.Wait(); signal == os.Interrupt && apply.ProcessState.ExitCode() != 130 {
			t.Errorf("after Ctrl-C: %s", apply.ProcessState)
		}
		w.setAddons(t, other)
		if w.apply(t, "-lock-timeout", "2m"); exists("deployment/stuck") {
			t.Errorf("after %s, the Deployment was forgotten", signal)
		}
	}

	w.setAddons(t, other, stuck("second"))
	w.expectRun(t, 1, "Deployment stuck: its pods are not ready", "apply", "-yes", "-step-timeout", "10s")
	w.setAddons(t, stuck("second"))
	if w.expectRun(t, 0, "Deployment stuck: its pods are not ready", "apply", "-yes"); exists("configmap/other") {
		t.Error("the other add-on was not deleted")
	}
}
