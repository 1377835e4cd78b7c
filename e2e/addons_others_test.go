package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func refusedPods(t *testing.T, w *world) {
	for _, kind := range []string{"Deployment", "DaemonSet"} {
		workload := strings.NewReplacer("Deployment", kind, "terminationGracePeriodSeconds: 1", "serviceAccountName: missing").Replace(toolboxDeployment("refused", toolboxContainer))
		w.setAddons(t, w.manifest(t, "refused", workload, `timeout = "1h"`))
		w.expectRun(t, 1, `serviceaccount "missing" not found`, "apply", "-yes")
		w.setAddons(t)
		w.apply(t)
	}
}

func scaledClaims(t *testing.T, w *world) {
	template := `apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Delete}
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{` + toolboxContainer + `}]}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
`
	const deletes = "Kubernetes deletes PersistentVolumeClaim db/"
	for _, c := range []struct {
		replicas    int
		risk, after string
	}{
		{3, "", "data-db-0 data-db-1 data-db-2"},
		{1, deletes + "data-db-1, PersistentVolumeClaim db/data-db-2 [dependents-deleted]", "data-db-0"},
		{0, deletes + "data-db-0 [dependents-deleted]", ""},
	} {
		if w.setAddons(t); c.replicas > 0 {
			w.setAddons(t, w.chart(t, "db", template, fmt.Sprintf("values = { replicas = %d }", c.replicas), `timeout = "5s"`))
		}
		w.expectRun(t, min(c.replicas, 1), c.risk, "apply", "-yes") // the pods stay Pending, because nothing provisions volumes
		eventually(t, time.Minute, "the claims are "+c.after, func() string {
			if found := w.mustKubectl(t, "get", "pvc", "-n", "db", "-o", "jsonpath={.items[*].metadata.name}"); found != c.after {
				return "they are " + found
			}
			return ""
		})
	}
}

func helmUpgrade(t *testing.T, w *world) {
	template := toolboxDeployment("web", toolboxContainer+", env: [{name: X, value: '{{ .Values.x }}'}]")
	expect := func(want string) {
		t.Helper()
		if got := w.mustKubectl(t, "get", "deployment", "web", "-n", "shared", "-o", "jsonpath={..env[0].value}"); got != want {
			t.Errorf("x is %s, want %s", got, want)
		}
	}
	w.apply(t)
	outdated := historyCheckout(t, w, t.TempDir())
	w.setAddons(t, w.chart(t, "shared", template, "values = { x = 1 }"))
	w.apply(t)
	outdated.expectRun(t, 1, "the inventory is outdated", "apply", "-yes")
	expect("1")

	w.helm(t, "upgrade shared ./shared -n shared --set x=9")
	w.expectRun(t, 1, "add-on shared was taken over by another Helm client", "apply", "-yes")
	expect("9")
	w.apply(t, "-allow-revert")
	expect("1")

	w.helm(t, "upgrade shared ./shared -n shared --set x=9")
	for _, block := range []string{w.chart(t, "shared", template, "install_once = true"), "removed \"shared\" {}\n", ""} {
		w.setAddons(t, block)
		w.apply(t)
		w.unchanged(t)
		expect("9")
	}
}
