package provision

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan"
)

const (
	once = "install_once = true"
	// valueChart has a value that can be upgraded, and a Secret that an uninstall would lose.
	valueChart = "apiVersion: v1\nkind: Secret\nmetadata: {name: key}\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: conf}\ndata: {x: '{{ .Values.x }}'}\n"
)

// needsAllowRevert checks whether a plan changes an add-on that someone else has taken over.
func needsAllowRevert(t *testing.T, want bool, d *plan.Delta) {
	t.Helper()
	got := false
	for _, c := range d.ContestedAddons() {
		got = got || c.Changes
	}
	if got != want {
		t.Errorf("the plan needs -allow-revert: %t, want %t\n%s", got, want, text(d))
	}
}

func expectEmpty(t *testing.T, d *plan.Delta) {
	t.Helper()
	if d.Summary().Cluster > 0 || len(d.BlockedAddons)+len(d.ContestedAddons()) > 0 || strings.Contains(text(d), "add-on") {
		t.Errorf("the plan is not empty:\n%s", text(d))
	}
}

func installOnce(t *testing.T, w *addonWorld) {
	w.kubectl(t, "create configmap theirs --from-literal v=theirs")
	blocks := []string{w.chart(t, "once", valueChart, once, "values = { x = 1 }"), w.manifest(t, "seed", configMap("seed", "v: one")+configMap("pruned", "")+configMap("theirs", "v: ours"), once)}
	shows(t, w.apply(t, blocks...), "+ addon once installed once")
	w.expect(t, "theirs", "get configmap theirs -o jsonpath={.data.v}")

	w.helm(t, "upgrade once ./once -n once --set x=9")
	w.kubectl(t, "patch configmap seed -p", `{"data":{"v":"two"}}`)
	w.kubectl(t, "delete configmap pruned")
	expectEmpty(t, w.apply(t, blocks...))
	expectEmpty(t, w.apply(t))
	w.expect(t, "9", "get configmap conf -n once -o jsonpath={.data.x}")
	w.expect(t, "two", "get configmap seed -o jsonpath={.data.v}")

	// The hosts have no record now, as after a restore to new machines.
	shows(t, w.apply(t, blocks...), "+ object v1/ConfigMap//pruned")
	w.expect(t, "9", "get configmap conf -n once -o jsonpath={.data.x}")
	w.expect(t, "two", "get configmap seed -o jsonpath={.data.v}")
}

func failedInstallOnce(t *testing.T, w *addonWorld) {
	w.blocks = w.manifest(t, "first", configMap("first", "v: wrong")+deployment("first"), once, `timeout = "1s"`)
	if _, err := w.try(t.Context(), t, nil); err == nil {
		t.Fatal("the pods can't be ready")
	}
	w.apply(t, w.manifest(t, "first", configMap("first", "v: right"), once))
	w.expect(t, "right", "get configmap first -o jsonpath={.data.v}")
	w.kubectl(t, "delete deployment first")
}

func removedBlock(t *testing.T, w *addonWorld) {
	w.apply(t, w.chart(t, "free", valueChart), w.manifest(t, "loose", configMap("loose", "")), w.manifest(t, "dropped", configMap("dropped", "")))
	w.blocks = `removed "frei" {}` + "\n"
	d, f := w.plan(t)
	f.Close()
	if problems := fmt.Sprint(d.Plan.Diff(d.Observed).Problems); !strings.Contains(problems, "names the unknown add-on frei") {
		t.Errorf("a typo is not refused: %s", problems)
	}
	shows(t, w.apply(t, `removed "free" {}`+"\n", `removed "loose" {}`+"\n"), "~ addon free kinstall stops managing it", "- object v1/ConfigMap//dropped")
	expectEmpty(t, w.apply(t))
	w.expect(t, "key sh.helm.release.v1.free.v1", "get secrets -n free -o jsonpath={.items[*].metadata.name}")
	w.expect(t, "configmap/loose", "get configmap loose dropped --ignore-not-found -o name")
}

func contestedRelease(t *testing.T, w *addonWorld) {
	chart := func(x int) string { return w.chart(t, "taken", valueChart, fmt.Sprintf("values = { x = %d }", x)) }
	w.apply(t, chart(1))
	needsAllowRevert(t, false, w.apply(t, chart(2)))
	w.helm(t, "upgrade taken ./taken -n taken --set x=9")
	d := w.look(t, chart(2))
	shows(t, d, "add-on taken was taken over by another Helm client, which deployed revision 3", "install_once = true", `removed "taken" {}`)
	needsAllowRevert(t, true, d)
	needsAllowRevert(t, true, w.look(t))

	// An inventory that matches the release accepts it.
	needsAllowRevert(t, false, w.apply(t, chart(9)))
	needsAllowRevert(t, false, w.apply(t, chart(3)))
	w.helm(t, "rollback taken 1 -n taken")
	needsAllowRevert(t, true, w.apply(t, chart(3)))
	needsAllowRevert(t, false, w.look(t, chart(4)))

	older := w.chart(t, "newer", valueChart)
	w.helm(t, "package newer --version 2.0.0")
	w.helm(t, "install newer newer-2.0.0.tgz -n newer --create-namespace")
	needsAllowRevert(t, true, w.look(t, chart(3), older))
}

func contestedObjects(t *testing.T, w *addonWorld) {
	for _, c := range []struct{ tool, command string }{
		{"Flux", "label configmap synced kustomize.toolkit.fluxcd.io/name=apps"},
		{"Argo CD", "annotate configmap synced argocd.argoproj.io/tracking-id=apps:/ConfigMap:default/synced"},
		{"Argo CD", "label configmap synced a=b --field-manager argocd-controller"},
	} {
		block := w.manifest(t, "synced", configMap("synced", "v: one"))
		w.apply(t, block)
		w.kubectl(t, c.command)
		d := w.look(t, block)
		shows(t, d, "add-on synced was taken over by "+c.tool)
		needsAllowRevert(t, false, d)
		w.kubectl(t, "patch configmap synced -p", `{"data":{"v":"two"}}`)
		needsAllowRevert(t, true, w.look(t, block))
		needsAllowRevert(t, true, w.apply(t))
	}

	// Argo CD takes over a release, and prunes one of its objects and its Helm history.
	w.apply(t, w.chart(t, "pruned", valueChart))
	w.kubectl(t, "annotate configmap conf -n pruned argocd.argoproj.io/tracking-id=apps:/ConfigMap:pruned/conf")
	w.kubectl(t, "delete secret key -n pruned")
	needsAllowRevert(t, true, w.look(t, w.chart(t, "pruned", valueChart)))
	w.kubectl(t, "delete secrets --all -n pruned")
	shows(t, w.apply(t, w.chart(t, "pruned", valueChart, once)), "~ addon pruned kinstall stops managing it")
	w.expect(t, "", "get secrets -n pruned -o name")
}

func runningHelm(t *testing.T, w *addonWorld) {
	const hook = "---\napiVersion: batch/v1\nkind: Job\nmetadata: {name: migrate, annotations: {helm.sh/hook: pre-upgrade}}\nspec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: none}]}}}\n"
	block := w.chart(t, "busy", valueChart+hook)
	w.apply(t, block)
	must[components.Mirror](t)(w.builder(t).BuildHelm(t.Context()))
	upgrade := w.command(filepath.Join(w.mirror.Dir, components.Helm), strings.Fields("upgrade busy ./busy -n busy --set x=9")...)
	if err := upgrade.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = upgrade.Process.Kill() }()
	w.kubectl(t, "wait --for=create job/migrate -n busy --timeout 2m") // no controller runs the Job, so helm waits
	for _, w.blocks = range []string{block, ""} {
		d, _ := w.try(t.Context(), t, nil)
		shows(t, d, "another Helm operation may be running: revision 2 has the status pending-upgrade")
		w.expect(t, "deployed pending-upgrade", "get secrets -n busy -l owner=helm -o jsonpath={..labels.status}")
	}
	w.kubectl(t, "patch job migrate -n busy --subresource status --type merge -p",
		`{"status":{"startTime":"2026-01-01T00:00:00Z","completionTime":"2026-01-01T00:00:01Z","succeeded":1,"conditions":[{"type":"SuccessCriteriaMet","status":"True"},{"type":"Complete","status":"True"}]}}`)
	if err := upgrade.Wait(); err != nil {
		t.Errorf("helm upgrade: %v", err)
	}
}

func controllerFields(t *testing.T, w *addonWorld) {
	const validator = `apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: mesh, labels: {round: "%d"}}
webhooks:
- name: mesh.example.com
  clientConfig: {service: {name: none, namespace: default}}
  rules: [{apiGroups: [example.com], apiVersions: ["*"], operations: [CREATE], resources: ["*"]}]
  failurePolicy: Ignore
  sideEffects: None
  admissionReviewVersions: [v1]
`
	const ignore, policy = `ignore_changes = { "ValidatingWebhookConfiguration/mesh" = ["webhooks[*].failurePolicy"] }`, "get validatingwebhookconfiguration mesh -o jsonpath={..labels.round}{..failurePolicy}"
	for _, write := range []func(failer, string, string, ...string) string{w.chart, w.manifest} {
		w.apply(t, write(t, "mesh", fmt.Sprintf(validator, 1), ignore))
		w.expect(t, "1Ignore", policy)
		w.kubectl(t, "patch validatingwebhookconfiguration mesh --field-manager pilot-discovery -p", `{"webhooks":[{"name":"mesh.example.com","failurePolicy":"Fail"}]}`)
		shows(t, w.look(t, write(t, "mesh", fmt.Sprintf(validator, 1))), "changed on the cluster by pilot-discovery", `ignore_changes = { "ValidatingWebhookConfiguration/mesh"`)
		shows(t, w.look(t, write(t, "mesh", fmt.Sprintf(validator, 2))), "overwrites the changes of pilot-discovery")
		expectEmpty(t, w.look(t, write(t, "mesh", fmt.Sprintf(validator, 1), ignore)))

		// Neither a repair of other drift nor an upgrade resets the field.
		w.kubectl(t, "label validatingwebhookconfiguration mesh round=0 --overwrite")
		w.apply(t, write(t, "mesh", fmt.Sprintf(validator, 1), ignore))
		w.expect(t, "1Fail", policy)
		w.apply(t, write(t, "mesh", fmt.Sprintf(validator, 2), ignore))
		w.expect(t, "2Fail", policy)
		w.apply(t)
	}
}

// gitOpsGuide follows the guide with its own blocks. The helm command upgrades the release in place
// of Flux's helm-controller, which uses the same library and adds the same label.
func gitOpsGuide(t *testing.T, w *addonWorld) {
	guide := must[[]byte](t)(os.ReadFile("../docs/guides/gitops.md"))
	var examples []string
	for _, match := range regexp.MustCompile("(?s)```hcl\n(.*?)```").FindAllSubmatch(guide, -1) {
		examples = append(examples, string(match[1]))
	}
	bootstrap, managed, released := examples[0], examples[1], examples[2]
	w.put(t, "flux/gotk-components.yaml", "apiVersion: v1\nkind: Namespace\nmetadata: {name: flux-system}\n"+crd("Source", "Namespaced"),
		"flux/gotk-sync.yaml", "apiVersion: source.example/v1\nkind: Source\nmetadata: {name: site, namespace: flux-system}\nspec: {branch: main}\n")
	for _, name := range []string{"cilium", "ingress"} {
		w.chart(t, name, valueChart)
		w.helm(t, "package "+name)
		w.put(t, "addons/"+name+".tgz", string(must[[]byte](t)(os.ReadFile(filepath.Join(w.dir, name+"-1.0.0.tgz")))))
	}
	w.apply(t, bootstrap, managed)

	releases := map[string]string{"cilium": "kube-system", "ingress": "ingress"}
	for name, namespace := range releases {
		w.chart(t, name, strings.ReplaceAll(valueChart, "{name: conf}", "{name: conf, labels: {helm.toolkit.fluxcd.io/name: "+name+"}}"))
		w.helm(t, "package --version 1.1.0 "+name)
		w.helm(t, fmt.Sprintf("upgrade %[1]s %[1]s-1.1.0.tgz -n %[2]s --set x=flux", name, namespace))
	}
	w.kubectl(t, "patch source site -n flux-system --type merge --field-manager kustomize-controller -p", `{"spec":{"branch":"stable"}}`)
	d := w.look(t, bootstrap, managed)
	if shows(t, d, "add-on ingress was taken over by Flux"); len(d.ContestedAddons()) != 1 {
		t.Errorf("contested: %v", d.ContestedAddons())
	}
	needsAllowRevert(t, true, d)
	w.apply(t, bootstrap, released)
	expectEmpty(t, w.apply(t, bootstrap))
	expectEmpty(t, w.apply(t))
	for name, namespace := range releases {
		w.expect(t, "flux", "get configmap conf -o jsonpath={.data.x} -n "+namespace)
		if history := w.helm(t, "history "+name+" -n "+namespace); !strings.Contains(history, name+"-1.0.0") || !strings.Contains(history, name+"-1.1.0") {
			t.Errorf("helm history:\n%s", history)
		}
	}
	w.expect(t, "stable", "get source site -n flux-system -o jsonpath={.spec.branch}")
}
