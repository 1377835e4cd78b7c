package provision

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/render"
)

func objectCanaries(t *testing.T, w *addonWorld) {
	for seed := range uint64(6) {
		canaries, write := redact.Canaries{IntN: rand.New(rand.NewPCG(seed, 0)).IntN}, w.manifest
		if seed%2 == 0 {
			write = w.chart
		}
		namespace := map[bool]string{true: "leak", false: "default"}[seed%2 == 0]
		for round := range 2 {
			var documents []string
			for _, object := range canaries.Objects("app") {
				documents = append(documents, string(must[[]byte](t)(json.Marshal(object))))
			}
			if round > 0 {
				w.kubectl(t, "set env deployment/app -n "+namespace, "API_TOKEN="+canaries.Value(), "OTHER="+canaries.Value())
			}
			w.blocks = write(t, "leak", "---\n"+strings.Join(documents, "\n---\n")+"\n", `timeout = "1s"`)
			d, err := w.try(t.Context(), t, nil) // fails, because no controller reports the Deployment as ready
			shows(t, d, "(sensitive")
			for line := range strings.Lines(outputs(t, d) + fmt.Sprint(err)) {
				if redact.HasCanary(line) {
					t.Fatalf("seed %d: %.2000s", seed, line)
				}
			}
		}
		w.apply(t)
	}
}

// dataLoss returns the text of the data-loss risks in the JSON form of a plan.
func dataLoss(d *plan.Delta) string {
	var all []string
	for _, risk := range render.NewDocument(d).Risks {
		if risk.Kind == string(plan.ImpactDataLoss) {
			all = append(all, risk.Text)
		}
	}
	return strings.Join(all, "\n")
}

func expectDataLoss(t *testing.T, d *plan.Delta, lost []string, kept ...string) {
	t.Helper()
	risks := dataLoss(d)
	for _, name := range lost {
		if !strings.Contains(risks, name) {
			t.Errorf("the risks lack %s:\n%s", name, text(d))
		}
	}
	for _, name := range kept {
		if strings.Contains(risks, name) {
			t.Errorf("the risks name %s:\n%s", name, text(d))
		}
	}
}

func deletedVolumes(t *testing.T, w *addonWorld) {
	database := func(replicas int, policy string) string {
		return w.chart(t, "db", fmt.Sprintf(`apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: %d
  persistentVolumeClaimRetentionPolicy: {%s}
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: c, image: none}]}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
`, replicas, policy)+configMap("owner", ""), `timeout = "1s"`)
	}
	w.blocks = database(12, "whenDeleted: Delete")
	_, _ = w.try(t.Context(), t, nil) // the pods never start
	w.kubectl(t, "create configmap between -n db")
	w.kubectl(t, "create configmap survivor -n db")
	owned := func(kind, name string, owners ...string) string {
		var references []string
		for _, owner := range owners {
			references = append(references, fmt.Sprintf("{apiVersion: v1, kind: ConfigMap, name: %s, uid: %s}", owner, w.kubectl(t, "get configmap -n db "+owner, uids)))
		}
		object := fmt.Sprintf("---\napiVersion: v1\nkind: %s\nmetadata: {name: %s, ownerReferences: [%s]}\n", kind, name, strings.Join(references, ", "))
		if kind == "PersistentVolumeClaim" {
			object += "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n"
		}
		return object
	}
	objects := owned("ConfigMap", "between", "owner") + owned("PersistentVolumeClaim", "indirect", "between") + owned("Secret", "password", "owner") + owned("Secret", "shared", "owner", "survivor")
	var claims []string
	for i := range 12 {
		objects += owned("PersistentVolumeClaim", fmt.Sprint("data-db-", i))
		claims = append(claims, fmt.Sprint("PersistentVolumeClaim db/data-db-", i))
	}
	w.put(t, "owned.yaml", objects)
	w.kubectl(t, "apply -n db -f owned.yaml")

	expectDataLoss(t, w.look(t, database(1, "whenScaled: Delete")), claims[1:], claims[0])
	expectDataLoss(t, w.look(t, database(1, "whenScaled: Retain")), nil, "data-db")
	expectDataLoss(t, w.look(t), append(claims, "PersistentVolumeClaim db/indirect", "Secret db/password"), "shared")

	volume := func(policy string) string {
		return w.manifest(t, "volume", "apiVersion: v1\nkind: PersistentVolume\nmetadata: {name: old}\nspec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /tmp/old}, persistentVolumeReclaimPolicy: "+policy+"}\n")
	}
	w.apply(t, volume("Retain"))
	expectDataLoss(t, w.look(t, volume("Delete")), nil, "old")
	w.kubectl(t, "patch pv old --subresource status -p", `{"status":{"phase":"Released"}}`)
	expectDataLoss(t, w.look(t, volume("Delete")), []string{"PersistentVolume old"})
}

func replacedByHook(t *testing.T, w *addonWorld) {
	const hook = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: %s, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}\nstringData: {password: '%s'}\n"
	template := fmt.Sprintf(hook, "random", "{{ randAlphaNum 16 }}") + fmt.Sprintf(hook, "fixed", "always-the-same") + valueChart
	expectDataLoss(t, w.apply(t, w.chart(t, "hooked", template)), nil, "Secret")
	const password = "get secret random -n hooked -o jsonpath={.data.password}"
	before := w.kubectl(t, password)
	expectDataLoss(t, w.apply(t, w.chart(t, "hooked", template, "values = { x = 2 }")), []string{"Secret hooked/random"}, "fixed")
	if w.kubectl(t, password) == before {
		t.Error("the hook has not replaced the password, so this proves nothing")
	}
}

func removalOrder(t *testing.T, w *addonWorld) {
	const (
		thing        = "---\napiVersion: thing.example/v1\nkind: Thing\nmetadata: {name: one, namespace: default}\n"
		operator     = "operator, namespace: default"
		short        = `timeout = "2s"`
		afterBetween = `after = ["between"]`
	)
	w.put(t, "crd.yaml", crd("Thing", "Namespaced"))
	w.kubectl(t, "apply -f crd.yaml")
	w.kubectl(t, "wait --for=condition=established -f crd.yaml")
	between := func() string { return w.manifest(t, "between", configMap("between", ""), `after = ["operator"]`) }
	for name, blocks := range map[string]func() []string{
		"manifests": func() []string {
			return []string{w.manifest(t, "operator", configMap(operator, "")), between(), w.manifest(t, "thing", thing, afterBetween, short)}
		},
		"charts": func() []string {
			return []string{w.chart(t, "operator", configMap(operator, "")), between(), w.chart(t, "thing", thing, afterBetween, short)}
		},
		"no after": func() []string {
			return []string{w.chart(t, "operator", configMap(operator, "")), w.manifest(t, "thing", thing, short)}
		},
		"one manifest": func() []string { return []string{w.manifest(t, "operator", configMap(operator, "")+thing, short)} },
		"one chart":    func() []string { return []string{w.chart(t, "operator", configMap(operator, "")+thing, short)} },
	} {
		t.Run(name, func(t *testing.T) {
			w.apply(t, blocks()...)
			w.kubectl(t, "patch thing one --type merge -p", `{"metadata":{"finalizers":["example.com/cleanup"]}}`)
			const stuck = "Thing default/one is Terminating, and waits for the finalizers example.com/cleanup"
			for range 2 { // the second apply must still know the order
				w.blocks = ""
				if _, err := w.try(t.Context(), t, nil); err == nil || !strings.Contains(err.Error(), stuck) {
					t.Errorf("error: %v", err)
				}
				w.expect(t, "configmap/operator", "get configmap operator -o name")
				shows(t, w.look(t), stuck)
			}
			w.kubectl(t, "patch thing one --type merge -p", `{"metadata":{"finalizers":null}}`)
			w.apply(t)
			w.expect(t, "", "get configmap/operator configmap/between thing/one --ignore-not-found")
		})
	}
}
