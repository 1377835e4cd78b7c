package provision

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// TestAddonsWithAPIServer runs the add-on regression tests that need an API server but no running
// pod.
func TestAddonsWithAPIServer(t *testing.T) {
	t.Parallel()
	runAddonCases(t, []addonCase{
		{"an object keeps its UID when its spelling changes", respelledObjects},
		{"a custom resource keeps its UID when its CRD moves into the inventory", adoptedCRD},
		{"a namespace that begins with kube- is created", kubeNamespace},
		{"charts see the cluster's APIs", capabilities},
		{"a chart is rendered after the CRDs of an earlier add-on", crdsOfEarlierAddon},
		{"generated values are accepted, and stay", generatedValues},
		{"CRDs are installed, and test and delete hooks are not", crdsAndHooks},
		{"secrets stay out of plans and errors", hiddenSecrets},
		{"drift is repaired without a new revision", releaseDrift},
		{"kept objects and volumes stay", keptObjects},
		{"an immutable field blocks only its add-on", immutableField},
		{"a webhook that is down blocks only its add-on", webhookDown},
		{"an unready add-on holds up only those after it", unreadyAddon},
		{"an interrupted apply forgets nothing", interruptedAddon},
		{"a renamed release runs no delete hooks, even if it is uninstalled later", renamedRelease},
		{"a namespace keeps the labels of a manifest if a chart has it too", sharedNamespace},
		{"a killed upgrade is resumed", pendingRelease},
		{"a release that changed since the plan is not touched", staleRelease},
		{"a Job that removes itself runs once", selfDeletingJob},
		{"the objects of an earlier version become a release", earlierChart},
		{"no canary is in any output", objectCanaries},
		{"a failed first installation is repeated", failedInstallOnce},
		{"a removed block deletes nothing", removedBlock},
		{"objects of Flux and Argo CD are contested", contestedObjects},
		{"a controller keeps its ignored fields", controllerFields},
		{"the plan names the volumes that Kubernetes deletes", deletedVolumes},
		{"the plan names a Secret that a hook replaces", replacedByHook},
		{"add-ons are removed in reverse order, after their finalizers", removalOrder},
		{"hooks, hashed names and random values hide no change", reviewedUpgrade},
		{"null deletes a default value", nullValue},
		{"a refused pod ends the wait", refusedPod},
		{"a slow CRD is awaited until the timeout", slowCRD},
		{"an opt-in webhook is reported only if a pod uses it", optInWebhook},
		{"random edits never delete a wanted object", randomEdits},
	})
}

// TestAddonsWithHelm runs the tests that also need the helm command, which `make test-lab` does not build.
func TestAddonsWithHelm(t *testing.T) {
	needHelm(t)
	runAddonCases(t, []addonCase{
		{"an upgrade is rendered offline as by Helm", offlineUpgrade},
		{"an add-on is installed once", installOnce},
		{"a release that someone else upgraded is contested", contestedRelease},
		{"a running Helm operation is left alone", runningHelm},
		{"the GitOps guide works", gitOpsGuide},
		{"outdated CRDs of an adopted chart are reported", outdatedCRDs},
	})
}

type addonCase struct {
	name string
	test func(*testing.T, *addonWorld)
}

// runAddonCases runs the cases with one API server, and removes all add-ons after each case.
func runAddonCases(t *testing.T, cases []addonCase) {
	w := newAddonWorld(t)
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			w.options = fleet.Options{}
			defer w.apply(t)
			c.test(t, w)
		})
	}
}

func configMap(name, data string) string {
	return fmt.Sprintf("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {%s}\n", name, data)
}

func crd(kind, scope string) string {
	return fmt.Sprintf(`---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[1]ss.%[1]s.example}
spec:
  group: %[1]s.example
  scope: %[3]s
  names: {kind: %[2]s, plural: %[1]ss}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`, strings.ToLower(kind), kind, scope)
}

func deployment(name string) string {
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: c, image: "kinstall.example/none:1"}]}}
`, name)
}

const uids = "-o=jsonpath={..metadata.uid}"

func respelledObjects(t *testing.T, w *addonWorld) {
	const scaler = "apiVersion: autoscaling/%s\nkind: HorizontalPodAutoscaler\nmetadata: {name: scaler}\nspec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: none}}\n"
	w.apply(t, w.manifest(t, "bump", fmt.Sprintf(scaler, "v1")+configMap("settings", "a: b")))
	before := w.kubectl(t, "get hpa/scaler configmap/settings", uids)
	if d := w.apply(t, w.manifest(t, "bump", fmt.Sprintf(scaler, "v2")+configMap("settings, namespace: default", "a: b"))); d.Summary().Delete > 0 {
		t.Errorf("the plan deletes something:\n%s", text(d))
	}
	w.expect(t, before, "get hpa/scaler configmap/settings", uids)
	w.apply(t)
	w.expect(t, "", "get hpa/scaler configmap/settings --ignore-not-found")
}

func adoptedCRD(t *testing.T, w *addonWorld) {
	w.put(t, "crd.yaml", crd("Installation", "Cluster"))
	w.kubectl(t, "apply -f crd.yaml")
	w.kubectl(t, "wait --for=condition=established -f crd.yaml")
	const installation = "---\napiVersion: installation.example/v1\nkind: Installation\nmetadata: {name: default%s}\n"
	w.apply(t, w.manifest(t, "operator", fmt.Sprintf(installation, ", namespace: operator")))
	before := w.kubectl(t, "get installation/default", uids)
	w.apply(t, w.manifest(t, "kinds", crd("Installation", "Cluster")), w.chart(t, "operator", fmt.Sprintf(installation, "")))
	w.expect(t, before, "get installation/default", uids)
}

func kubeNamespace(t *testing.T, w *addonWorld) {
	w.apply(t, w.chart(t, "kube-extra", configMap("here", "")))
	w.expect(t, "configmap/here", "get configmap here -n kube-extra -o name")
}

func capabilities(t *testing.T, w *addonWorld) {
	chart := w.chart(t, "budget", `apiVersion: policy/{{ .Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget" | ternary "v1" "v1beta1" }}
kind: PodDisruptionBudget
metadata: {name: budget}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: none}}}
{{ if .Capabilities.APIVersions.Has "monitor.example/v1/Monitor" }}
---
apiVersion: monitor.example/v1
kind: Monitor
metadata: {name: budget}
{{ end }}`)
	w.apply(t, chart)
	w.expect(t, "poddisruptionbudget.policy/budget", "get pdb -n budget -o name")
	w.put(t, "crd.yaml", crd("Monitor", "Namespaced"))
	w.kubectl(t, "apply -f crd.yaml")
	w.kubectl(t, "wait --for=condition=established -f crd.yaml")
	shows(t, w.apply(t, chart), "an API that it uses", "+ object monitor.example/v1/Monitor/budget/budget")
}

func crdsOfEarlierAddon(t *testing.T, w *addonWorld) {
	d := w.apply(t, w.chart(t, "issuers", crd("Issuer", "Namespaced")), w.chart(t, "site", `
{{ if not (.Capabilities.APIVersions.Has "issuer.example/v1") }}{{ fail "install the issuers first" }}{{ end }}
apiVersion: issuer.example/v1
kind: Issuer
metadata: {name: site}
`))
	shows(t, d, "? release site/site", "when the CRDs of add-on issuers exist")
	w.expect(t, "issuer.issuer.example/site", "get issuers -n site -o name")
}

func generatedValues(t *testing.T, w *addonWorld) {
	const template = `{{ $old := (lookup "v1" "Secret" .Release.Namespace "stable").data | default dict }}
apiVersion: v1
kind: Secret
metadata: {name: stable}
data: {password: {{ $old.password | default (randAlphaNum 12 | b64enc) }}}
---
apiVersion: v1
kind: Secret
metadata: {name: fresh}
stringData: {token: {{ randAlphaNum 12 | quote }}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {size: "{{ .Values.size }}", since: {{ now | date "2006" | quote }}}
`
	shows(t, w.apply(t, w.chart(t, "random", template)), "password: (known after apply)", "since: (known after apply)")
	password := w.kubectl(t, "get secret stable -n random -o jsonpath={.data}")
	d := w.apply(t, w.chart(t, "random", template, "values = { size = 2 }"))
	shows(t, d, "the chart generates new values for Secret random/fresh", "token: (known after apply)")
	if changes(d)["(cluster)/object:v1/Secret/random/stable"] != "" {
		t.Errorf("the password that the chart looks up is shown as a change:\n%s", text(d))
	}
	shows(t, w.look(t, w.chart(t, "random", strings.Replace(template, "randAlphaNum 12 | quote", "randAlphaNum 32 | quote", 1), "values = { size = 2 }")), "the chart's files have changed")
	w.chart(t, "random", template)
	w.kubectl(t, "delete secret stable -n random")
	w.apply(t, w.blocks)
	w.expect(t, password, "get secret stable -n random -o jsonpath={.data}")
}

func hookConfigMap(name, events string) string {
	return configMap(name+", annotations: {helm.sh/hook: '"+events+"'}", "")
}

func crdsAndHooks(t *testing.T, w *addonWorld) {
	chart := w.chart(t, "lamps", "apiVersion: lamp.example/v1\nkind: Lamp\nmetadata: {name: one}\n"+
		hookConfigMap("first", "pre-install")+hookConfigMap("wipe", "pre-delete")+hookConfigMap("selftest", "test"))
	w.put(t, "lamps/crds/lamp.yaml", crd("Lamp", "Namespaced"))
	shows(t, w.apply(t, chart), "pre-install hook", "ConfigMap first", "+ object apiextensions.k8s.io/v1/CustomResourceDefinition//lamps.lamp.example")
	w.expect(t, "lamp.lamp.example/one\nconfigmap/first", "get lamps,configmaps -n lamps -o name")
	w.put(t, "lamps/crds/lamp.yaml", strings.Replace(crd("Lamp", "Namespaced"), "plural:", "shortNames: [lp], plural:", 1))
	w.apply(t, chart)
	w.expect(t, "lp", "get crd lamps.lamp.example -o jsonpath={.spec.names.shortNames[0]}")
	shows(t, w.apply(t), "pre-delete hook", "the delete hooks of these releases run", "kubectl delete customresourcedefinition lamps.lamp.example")
	w.expect(t, "configmap/first\nconfigmap/wipe", "get lamps,configmaps,secrets -n lamps -o name")
}

func hiddenSecrets(t *testing.T, w *addonWorld) {
	hidden := func(shown string) {
		t.Helper()
		for _, secret := range []string{"OLD-tiger-111", "NEW-zebra-222", "98765432"} {
			if strings.Contains(shown, secret) || strings.Contains(shown, base64.StdEncoding.EncodeToString([]byte(secret))) {
				t.Errorf("%s is shown", secret)
			}
		}
	}
	const secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: login, annotations: {copy: %[1]q}}\nstringData: {password: %[1]s}\n"
	w.put(t, "old.yaml", fmt.Sprintf(secret, "OLD-tiger-111"))
	w.kubectl(t, "apply -f old.yaml")
	d := w.apply(t, w.manifest(t, "login", fmt.Sprintf(secret, "NEW-zebra-222")))
	shows(t, d, "password: (sensitive, after)")
	hidden(outputs(t, d))

	// The last password is a number, so the API server rejects the Secret and quotes the password
	// in its error message.
	template := fmt.Sprintf(secret, "{{ .Values.db.password }}") + configMap("url", `url: "db://app:{{ .Values.db.password }}@db"`)
	for _, password := range []string{"OLD-tiger-111", "NEW-zebra-222", "98765432"} {
		w.blocks = w.chart(t, "database", template, fmt.Sprintf("values = { db = { password = %q } }", password))
		d, err := w.try(t.Context(), t, nil)
		if refused := err != nil || len(d.BlockedAddons) > 0; refused != (password == "98765432") {
			t.Errorf("%v\n%s", err, text(d))
		}
		hidden(outputs(t, d) + fmt.Sprint(err))
	}
	w.expect(t, "db://app:NEW-zebra-222@db", "get configmap url -n database -o jsonpath={.data.url}")
}

func releaseDrift(t *testing.T, w *addonWorld) {
	chart := w.chart(t, "drift", configMap("a", "x: one")+configMap("b", "")+`---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: drift}
aggregationRule: {clusterRoleSelectors: [{matchLabels: {drift: "true"}}]}
rules: []
`)
	w.apply(t, chart)
	w.kubectl(t, "patch clusterrole drift -p", `{"rules":[{"apiGroups":[""],"resources":["pods"],"verbs":["get"]}]}`) // simulates the aggregation controller
	w.kubectl(t, "patch configmap a -n drift -p", `{"data":{"x":"two","theirs":"1"}}`)
	w.kubectl(t, "delete configmap b -n drift")
	d := w.apply(t, chart)
	if shows(t, d, "changed on the cluster", "deleted on the cluster"); d.Summary().Cluster != 2 {
		t.Errorf("want two changes:\n%s", text(d))
	}
	w.expect(t, `{"theirs":"1","x":"one"}`, "get configmap a b -n drift -o jsonpath={..data}")
	w.expect(t, "secret/sh.helm.release.v1.drift.v1", "get secrets -n drift -o name")
}

func keptObjects(t *testing.T, w *addonWorld) {
	w.apply(t, w.chart(t, "keep", configMap("kept, annotations: {helm.sh/resource-policy: keep}", "")+configMap("plain", "")+`---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`))
	shows(t, w.apply(t), "kubectl delete configmap kept -n keep", "kubectl delete persistentvolumeclaim data -n keep", "- object v1/ConfigMap/keep/plain")
	w.expect(t, "kept data", "get configmaps,pvc,secrets -n keep -o", "jsonpath={..metadata.name}{..deletionTimestamp}")
}

func immutableField(t *testing.T, w *addonWorld) {
	const job = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: setup}\nspec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: none, command: [%s]}]}}}\n"
	// The Job never finishes, because no controller runs it. Do not wait long for it.
	w.options.Deadlines.Step = time.Second
	w.blocks = w.manifest(t, "setup", fmt.Sprintf(job, "one"))
	_, _ = w.try(t.Context(), t, nil)
	w.options.Deadlines.Step = 0
	w.blocks = w.manifest(t, "setup", fmt.Sprintf(job, "two")+configMap("beside", "")) + w.manifest(t, "other", configMap("other", "")) +
		w.manifest(t, "dependent", configMap("dependent", ""), `after = ["setup"]`)
	d, err := w.try(t.Context(), t, nil)
	if want := []string{"dependent", "setup"}; err != nil || !slices.Equal(d.BlockedAddons, want) {
		t.Errorf("%v; blocked: %v", err, d.BlockedAddons)
	}
	shows(t, d, "add-on setup is not applied: Job setup: spec.template is immutable (", "`kubectl delete job setup`")
	w.expect(t, "configmap/other", "get configmap other beside dependent --ignore-not-found -o name")
}

func webhookDown(t *testing.T, w *addonWorld) {
	const gadget = "---\napiVersion: gadget.example/v1\nkind: Gadget\nmetadata: {name: one}\nspec: {size: %d}\n"
	const webhook = `---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: judge}
webhooks:
- name: judge.gadget.example
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {name: judge, namespace: default}}
  rules: [{apiGroups: [gadget.example], apiVersions: [v1], resources: [gadgets], operations: [CREATE, UPDATE]}]
`
	kinds := crd("Gadget", "Namespaced")
	gadgets := w.manifest(t, "gadgets", kinds+fmt.Sprintf(gadget, 1)+webhook)
	w.apply(t, gadgets)
	w.apply(t, gadgets, w.manifest(t, "bystander", configMap("bystander", "")))
	w.manifest(t, "gadgets", kinds+fmt.Sprintf(gadget, 2)+webhook)
	shows(t, w.look(t, w.blocks), "add-on gadgets is not applied: Gadget one can't be changed now", "judge.gadget.example")
	w.manifest(t, "gadgets", kinds+strings.Replace(fmt.Sprintf(gadget, 1), "one", "renamed", 1)+webhook)
	if d := w.look(t, w.blocks); d.Summary().Delete > 0 {
		t.Errorf("an object is deleted although its replacement can't be created:\n%s", text(d))
	}
	w.apply(t, w.manifest(t, "gadgets", kinds+fmt.Sprintf(gadget, 2))) // this manifest omits the webhook
	w.expect(t, "2", "get gadget one -o jsonpath={.spec.size}")
}

func unreadyAddon(t *testing.T, w *addonWorld) {
	stuck := w.manifest(t, "stuck", deployment("stuck"), `timeout = "2s"`)
	w.apply(t, w.manifest(t, "old", configMap("old", "")))
	w.blocks = stuck
	if _, err := w.try(t.Context(), t, nil); err == nil || !strings.Contains(err.Error(), "Deployment stuck: its pods are not ready") {
		t.Errorf("error %v", err)
	}
	w.expect(t, "", "get configmap old --ignore-not-found")
	stuck = w.manifest(t, "stuck", deployment("stuck"), `timeout = "1h"`)
	shows(t, w.apply(t, stuck, w.manifest(t, "other", configMap("other", ""))), "Deployment stuck: its pods are not ready")
	shows(t, w.look(t, stuck, w.manifest(t, "later", configMap("later", ""), `after = ["stuck"]`)), "add-on later is not applied: it comes after add-on stuck")
}

func interruptedAddon(t *testing.T, w *addonWorld) {
	w.blocks = w.manifest(t, "typo", configMap("typo", "")+deployment("typo"), `timeout = "1h"`) + w.chart(t, "slow", deployment("slow"), `timeout = "1h"`)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var early fact.State // the host's state file as it would be if the apply were killed after its first change
	gates := 0
	_, err := w.try(ctx, t, func(e Event) {
		if e.Kind == Finished && early.Resources == nil {
			early = w.host.stateFile(t)
		}
		if _, gate := e.Item.Step.Resource.(resource.Gate); gate && e.Kind == Started {
			if gates++; gates == 2 {
				interrupt()
			}
		}
	})
	if !errors.Is(err, ErrInterrupted) {
		t.Errorf("error %v", err)
	}
	w.put(t, "state.json", string(early.Format()))
	w.run(t, "cp", "state.json", w.host.path(fact.StatePath))
	w.apply(t)
	w.expect(t, "", "get deployments,configmaps -A --field-selector metadata.name=typo -o name")
	w.expect(t, "", "get deployments,secrets -n slow -o name")
}

func renamedRelease(t *testing.T, w *addonWorld) {
	old := w.chart(t, "rename", configMap("data", "")+hookConfigMap("wipe", "pre-delete"))
	w.apply(t, old)
	before := w.kubectl(t, "get configmaps -n rename", uids)
	w.blocks = strings.Replace(old, `addon "rename"`, `addon "renamed"`, 1)
	d, f := w.plan(t)
	d.Items = slices.DeleteFunc(d.Items, func(item plan.Item) bool { return item.Change.Action == resource.Delete }) // simulates Ctrl-C before the deletions
	must[*Report](t)((&Executor{Fleet: f}).Apply(t.Context(), d))
	f.Close()
	shows(t, w.apply(t, w.blocks), "- release rename/rename", "its hooks do not run")
	w.expect(t, before, "get configmaps -n rename", uids)
}

func sharedNamespace(t *testing.T, w *addonWorld) {
	const namespace = "apiVersion: v1\nkind: Namespace\nmetadata: {name: %s, labels: {%s: x}}\n"
	w.put(t, "namespace.yaml", fmt.Sprintf(namespace, "shared", "manifest"))
	for _, version := range []string{"1", "2"} {
		w.apply(t, w.chart(t, "shared", fmt.Sprintf(namespace, "shared", "chart")+"---\n"+fmt.Sprintf(namespace, "guest", "chart"), `manifests = ["namespace.yaml"]`, "values = { v = "+version+" }"),
			w.chart(t, "guest", configMap("guest", ""), `after = ["shared"]`))
		w.expect(t, "x x", "get namespace shared -o", "jsonpath={.metadata.labels.manifest} {.metadata.labels.chart}")
	}
}

func pendingRelease(t *testing.T, w *addonWorld) {
	template := configMap("settings", `v: "{{ .Values.v }}"`) + `---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, annotations: {helm.sh/hook: pre-upgrade}}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: none}]}}}
`
	w.apply(t, w.chart(t, "killed", template, "values = { v = 1 }"))
	w.blocks = w.chart(t, "killed", template, "values = { v = 2 }", `timeout = "1h"`)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	if _, err := w.try(ctx, t, func(e Event) {
		if e.Kind == Progress && strings.Contains(e.Text, "hook Job migrate") { // the Job never finishes, because no controller runs it
			w.put(t, "pending.json", w.kubectl(t, "get secret sh.helm.release.v1.killed.v2 -n killed -o json"))
			interrupt()
		}
	}); !errors.Is(err, ErrInterrupted) {
		t.Fatalf("error %v", err)
	}
	w.expect(t, "failed", "get secret sh.helm.release.v1.killed.v2 -n killed -o jsonpath={.metadata.labels.status}")
	w.kubectl(t, "replace --force -f pending.json") // simulates a kill, which leaves the release pending
	shows(t, w.apply(t, w.chart(t, "killed", configMap("settings", `v: "2"`))), "revision 2 has the status pending-upgrade")
	w.expect(t, "2", "get configmap settings -n killed -o jsonpath={.data.v}")
}

func staleRelease(t *testing.T, w *addonWorld) {
	w.blocks = w.chart(t, "stale", configMap("copy", `x: "{{ (lookup "v1" "ConfigMap" "default" "source").data }}"`))
	d, f := w.plan(t)
	defer f.Close()
	w.kubectl(t, "create configmap source --from-literal a=b")
	if _, err := (&Executor{Fleet: f}).Apply(t.Context(), d); !errors.Is(err, fleet.ErrStale) || !strings.Contains(err.Error(), "ConfigMap copy") {
		t.Errorf("error %v", err)
	}
	w.expect(t, "", "get configmaps,secrets -n stale -o name")
}

func selfDeletingJob(t *testing.T, w *addonWorld) {
	const job = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: once}\nspec: {ttlSecondsAfterFinished: 0, template: {spec: {restartPolicy: Never, containers: [{name: c, image: %s}]}}}\n"
	w.blocks = w.manifest(t, "once", fmt.Sprintf(job, "one"))
	if _, err := w.try(t.Context(), t, func(e Event) {
		if _, gate := e.Item.Step.Resource.(resource.Gate); gate && e.Kind == Started {
			w.kubectl(t, "delete job once") // simulates the TTL controller, which deletes a finished Job
		}
	}); err != nil {
		t.Error(err)
	}
	if d := w.look(t, w.blocks); d.Summary().Cluster > 0 {
		t.Errorf("the Job would run again:\n%s", text(d))
	}
	shows(t, w.look(t, w.manifest(t, "once", fmt.Sprintf(job, "two"))), "+ object batch/v1/Job//once")
}

// earlierChart tests a chart that an older kinstall (commit 0d469c76) installed. It imitates that
// version, which applied the chart's objects, its hooks and a placeholder for the release as one
// plain manifest. TestAddonsOfEarlierVersion in package e2e runs the real old version.
func earlierChart(t *testing.T, w *addonWorld) {
	record := `{"name":"earlier","namespace":"earlier","version":1,"config":{"debug":true},"chart":{"metadata":{"name":"earlier","version":"1.0.0"}},"info":{"status":"deployed","description":"Applied by kinstall: change it in the inventory"}}`
	encode := base64.StdEncoding.EncodeToString
	w.apply(t, w.manifest(t, "earlier", "apiVersion: v1\nkind: Namespace\nmetadata: {name: earlier}\n"+
		configMap("conf, namespace: earlier", `a: b, debug: "on"`)+configMap("hook, namespace: earlier, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}", "")+`---
apiVersion: v1
kind: Secret
type: helm.sh/release.v1
metadata: {name: sh.helm.release.v1.earlier.v1, namespace: earlier, labels: {owner: helm, name: earlier, status: deployed, version: "1"}}
data: {release: `+encode([]byte(encode([]byte(record))))+"}\n"))
	before := w.kubectl(t, "get configmaps -n earlier", uids)
	template := configMap("conf", `a: b{{ if .Values.debug }}, debug: "on"{{ end }} `) + hookConfigMap("hook", "pre-install,pre-upgrade")
	if d := w.apply(t, w.chart(t, "earlier", template, "values = { debug = true }")); d.Summary().Delete > 0 {
		t.Errorf("the plan deletes something:\n%s", text(d))
	}
	w.expect(t, before, "get configmaps -n earlier", uids)
	for id := range w.host.stateFile(t).Resources {
		if strings.Contains(id, "ConfigMap/earlier") || strings.Contains(id, "Secret/earlier") {
			t.Errorf("%s is still recorded", id)
		}
	}
	w.apply(t, w.chart(t, "earlier", template))
	w.expect(t, `{"a":"b"}`, "get configmap conf -n earlier -o jsonpath={.data}")
}

// TestAddonsWithHelmRelease adopts releases that the real helm command installed, with server-side
// apply and with client-side apply.
func TestAddonsWithHelmRelease(t *testing.T) {
	needHelm(t)
	t.Parallel()
	w := newAddonWorld(t)
	template := configMap("conf", `a: b{{ if .Values.debug }}, debug: "on"{{ end }} `) + "{{ if .Values.debug }}\n" + configMap("extra", "") + "{{ end }}\n" +
		// Like Grafana's chart, this chart generates a random password at installation and reuses
		// it afterwards. An annotation holds the password's checksum.
		`{{ define "password" }}{{ (lookup "v1" "Secret" .Release.Namespace "login").data | default (dict "password" (randAlphaNum 12 | b64enc)) | toJson }}{{ end }}
---
apiVersion: v1
kind: Secret
metadata: {name: login, annotations: {checksum: {{ include "password" . | sha256sum | quote }}}}
data: {{ include "password" . }}
stringData: {token: {{ randAlphaNum 12 | quote }}}
`
	for name, flag := range map[string]string{"server-side": "true", "client-side": "false"} {
		t.Run(name, func(t *testing.T) {
			chart := w.chart(t, name, template, "values = { debug = true }")
			w.helm(t, fmt.Sprintf("install %[1]s ./%[1]s -n %[1]s --create-namespace --set debug=true --server-side=%s", name, flag))
			const all = "-o=jsonpath={..metadata.uid}{..data}"
			before := w.kubectl(t, "get configmaps,secrets -n "+name, all)
			if d := w.apply(t, chart); d.Summary().Cluster > 0 {
				t.Errorf("adopting changes something:\n%s", text(d))
			}
			w.expect(t, before, "get configmaps,secrets -n "+name, all)

			chart = w.chart(t, name, template, "values = { debug = false }")
			shows(t, w.apply(t, chart), `- debug: "on"`, "- object v1/ConfigMap/"+name+"/extra")
			w.expect(t, `{"a":"b"}`, "get configmaps -n "+name+" -o jsonpath={..data}")
			if manifest := w.helm(t, "get manifest "+name+" -n "+name); !strings.Contains(manifest, "name: conf") {
				t.Errorf("helm get manifest: %s", manifest)
			}

			w.helm(t, "rollback "+name+" 1 -n "+name)
			shows(t, w.apply(t, chart), "the chart or values differ from revision 3")
			if history := w.helm(t, "history "+name+" -n "+name); strings.Count(history, "\n") != 4 {
				t.Errorf("helm history:\n%s", history)
			}
			w.apply(t)
			if left := w.helm(t, "list -A -q"); left != "" {
				t.Errorf("helm list: %s", left)
			}
		})
	}
	t.Run("an object of another release is not taken", func(t *testing.T) {
		chart := w.chart(t, "shared", "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: shared}\n")
		w.helm(t, "install theirs ./shared")
		if d := w.look(t, chart); slices.ContainsFunc(d.Items, func(item plan.Item) bool { return plan.AddonOf(item.Step.Resource) != "" }) {
			t.Errorf("the add-on is applied:\n%s", text(d))
		} else {
			shows(t, d, "ClusterRole shared belongs to the Helm release default/theirs")
		}
	})
}
