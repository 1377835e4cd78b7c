package provision

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
)

func nullValue(t *testing.T, w *addonWorld) {
	block := w.chart(t, "nulls", configMap("conf", "limits: '{{ toJson .Values.limits }}'"), "values = { limits = { cpu = null } }")
	w.put(t, "nulls/values.yaml", "limits: {cpu: 1, memory: 2Gi}\n")
	w.apply(t, block)
	w.expect(t, `{"memory":"2Gi"}`, "get configmap conf -n nulls -o jsonpath={.data.limits}")
}

// refusedPod reports the refusal in place of the controllers. Package e2e has the real ones.
func refusedPod(t *testing.T, w *addonWorld) {
	w.blocks = w.manifest(t, "strict", "apiVersion: v1\nkind: Namespace\nmetadata: {name: strict, labels: {pod-security.kubernetes.io/enforce: restricted}}\n"+
		strings.Replace(deployment("web"), "{name: web}", "{name: web, namespace: strict}", 1), `timeout = "1h"`)
	_, err := w.try(t.Context(), t, func(e Event) {
		if e.Kind == Finished && strings.Contains(string(e.Item.Step.ID()), "Deployment") {
			w.kubectl(t, "patch deployment web -n strict --subresource status -p", `{"status":{"observedGeneration":1,"conditions":[{"type":"ReplicaFailure","status":"True","message":"violates PodSecurity"}]}}`)
		}
	})
	if err == nil || !strings.Contains(err.Error(), "its pods can't be created: violates PodSecurity") {
		t.Errorf("error: %v", err)
	}
}

func outdatedCRDs(t *testing.T, w *addonWorld) {
	block := w.chart(t, "adopted", valueChart)
	w.put(t, "adopted/crds/crd.yaml", crd("Gauge", "Namespaced"))
	w.helm(t, "install adopted ./adopted -n adopted --create-namespace")
	expectEmpty(t, w.look(t, block))
	w.put(t, "adopted/crds/crd.yaml", strings.Replace(crd("Gauge", "Namespaced"), "plural:", "shortNames: [gg], plural:", 1))
	shows(t, w.look(t, block), "these CRDs differ from the chart's, and are not updated because kinstall did not create them: gauges.gauge.example")

	w.put(t, "crds.yaml", w.helm(t, "show crds ./adopted")) // the plan's hint
	w.kubectl(t, "apply --server-side --force-conflicts --field-manager kinstall -f crds.yaml")
	w.put(t, "adopted/crds/crd.yaml", strings.Replace(crd("Gauge", "Namespaced"), "plural:", "shortNames: [gd], plural:", 1))
	w.apply(t, block)
	w.expect(t, "gd", "get crd gauges.gauge.example -o jsonpath={.spec.names.shortNames[0]}")
}

// slowCRD creates a CRD after the minute that kinstall gives a starting API server.
func slowCRD(t *testing.T, w *addonWorld) {
	const object = "apiVersion: slow.example/v1\nkind: Slow\nmetadata: {name: one}\n"
	w.blocks = w.manifest(t, "slow-manifest", object, `timeout = "1h"`) + w.chart(t, "slow-chart", object, `timeout = "1h"`)
	w.put(t, "crd.yaml", crd("Slow", "Namespaced"))
	d, f := w.plan(t)
	defer f.Close()
	var operator sync.WaitGroup
	defer operator.Wait()
	operator.Go(func() {
		<-time.After(65 * time.Second)
		if out, err := w.command(w.kubernetes("kubectl"), "apply", "-f", "crd.yaml").CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	})
	if _, err := (&Executor{Fleet: f}).Apply(t.Context(), d); err != nil {
		t.Fatalf("%v\n%s", err, text(d))
	}
	w.expect(t, "default slow-chart", "get slows -A -o jsonpath={..metadata.namespace}")
}

func optInWebhook(t *testing.T, w *addonWorld) {
	w.apply(t, w.manifest(t, "injector", `apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: injector}
webhooks:
- name: inject.example.com
  clientConfig: {service: {name: none, namespace: default}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  objectSelector: {matchExpressions: [{key: inject, operator: In, values: ["true"]}]}
  sideEffects: None
  admissionReviewVersions: [v1]
`))
	_, f := w.plan(t)
	defer f.Close()
	client := must[*cluster.Client](t)(f.Kubernetes(t.Context(), []string{"emei"}))
	defer client.Close()
	broken := func() string { return fmt.Sprint(must[fact.Health](t)(client.Health(t.Context(), false)).Webhooks) }
	w.kubectl(t, "run sidecar --image none")
	if found := broken(); found != "[]" {
		t.Errorf("no pod has opted in, but the health check finds %s", found)
	}
	w.kubectl(t, "label pod sidecar inject=true")
	if found := broken(); !strings.Contains(found, "inject=true") {
		t.Errorf("a pod has opted in, but the health check finds %s", found)
	}
}
