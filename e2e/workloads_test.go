package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan/render"
)

// onLocalVolumes returns a StatefulSet with one replica on each node, and its NodePort Service. A
// replica is ready after as many seconds as its node's file /srv/NAME/delay has.
func onLocalVolumes(name string, port int, nodes ...string) string {
	manifest := fmt.Sprintf(`
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {type: NodePort, selector: {app: %[1]s}, ports: [{port: 8080, nodePort: %[2]d}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: %[1]s}
spec:
  replicas: %[3]d
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 4
      containers:
      - name: server
        image: kinstall.example/toolbox:1
        command: [sh, -c, "n=0; while [ $n -lt $(cat /data/delay) ]; do sleep 1; n=$((n+1)); done; exec httpd -f -p 8080 -h /data"]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], storageClassName: local, resources: {requests: {storage: 1Gi}}}
`, name, port, len(nodes))
	for i, node := range nodes {
		manifest += fmt.Sprintf(`---
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s-%[2]d}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  claimRef: {namespace: default, name: data-%[1]s-%[2]d}
  local: {path: /srv/%[1]s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[3]s]}]}]}}
`, name, i, node)
	}
	return manifest
}

// TestAvailabilityWorkloads reboots and upgrades a cluster with a slow database of two replicas, and a
// single replica on a local volume. Only the announced outage may happen.
func TestAvailabilityWorkloads(t *testing.T) {
	partOf(t, "availability")
	buildPrevious(t)
	w := newWorld(t, "e2e-workloads", kubernetes("workloads")...)
	const workers = "huashan,kunlun,taishan,wudang"
	delay := func(t *testing.T, node, name string, seconds int) {
		w.ssh(t, node, fmt.Sprintf("mkdir -p /srv/%s && cd /srv/%[1]s && echo %d >new && mv new delay", name, seconds))
	}
	ready := func(t *testing.T, name string) {
		w.mustKubectl(t, "rollout", "status", "--timeout=2m", "statefulset/"+name)
	}
	// maintain runs a command, and compares the outages in its plan with those that clients see.
	maintain := func(t *testing.T, show, run []string) render.Document {
		var event struct{ Plan render.Document } // reboot prints an event, and plan only the document
		r := w.mustRun(t, append(show, "-json")...)
		if err := errors.Join(json.Unmarshal([]byte(r.stdout), &event), json.Unmarshal([]byte(r.stdout), &event.Plan)); err != nil {
			t.Fatalf("%v: %s", err, r)
		}
		doc := event.Plan
		var announced, seen []string
		for _, e := range doc.Workloads {
			if t.Log(e.Summary); e.Outage {
				announced = append(announced, e.Workload)
			}
		}
		polls := map[string]func() *poller{}
		for name, port := range map[string]int{"db": 30081, "single": 30082} {
			polls["StatefulSet default/"+name] = w.pollURL(t, name, fmt.Sprintf("http://10.88.0.11:%d/delay", port))
		}
		t.Log(w.mustRun(t, run...))
		for name, stop := range polls {
			if p := stop(); len(p.Lost) > 0 {
				t.Log(p)
				seen = append(seen, name)
			}
		}
		if want := []string{"StatefulSet default/single"}; !slices.Equal(announced, want) || !slices.Equal(seen, want) {
			t.Errorf("announced outages: %q, seen: %q, want %q", announced, seen, want)
		}
		if got := w.mustKubectl(t, "get", "statefulsets", "-o", "jsonpath={.items[*].status.readyReplicas}"); got != "2 1" {
			t.Errorf("ready replicas at the end of the run: %s", got)
		}
		return doc
	}
	stops := func(t *testing.T, node, message string) {
		t.Helper()
		r := w.run(t, "reboot", w.inventory, "-yes", "-limit", node)
		if t.Log(r); r.code != 1 || !strings.Contains(oneLine(r.stdout+r.stderr), message) {
			t.Fatalf("want exit code 1 and %q", message)
		}
	}
	tell(t, []chapter{
		{"installed", func(t *testing.T) {
			w.apply(t)
			// kunlun and taishan can't share a batch if they run both CoreDNS replicas.
			w.mustKubectl(t, "drain", "kunlun", "--pod-selector=k8s-app=kube-dns", "--request-timeout=1m")
			w.awaitWorkloads(t, "kube-system", "deployment/coredns")
			w.mustKubectl(t, "uncordon", "kunlun")
			delay(t, "kunlun", "db", 0)
			delay(t, "wudang", "db", 0)
			delay(t, "taishan", "single", 0)
			w.create(t, onLocalVolumes("db", 30081, "kunlun", "wudang")+"---"+onLocalVolumes("single", 30082, "taishan"))
			ready(t, "db")
			ready(t, "single")
			delay(t, "kunlun", "db", 20)
		}},
		{"a reboot", func(t *testing.T) {
			reboot := []string{"reboot", w.inventory, "-limit", workers}
			doc := maintain(t, append(slices.Clone(reboot), "-dry-run"), append(reboot, "-yes"))
			if got := fmt.Sprint(doc.Phases); got != "[{huashan [huashan] } {kunlun, taishan [kunlun taishan] } {wudang [wudang] }]" {
				t.Errorf("the batches are %s", got)
			}
			if got := w.ssh(t, "taishan", "cat /var/checked"); got != "taishan\ntaishan" {
				t.Errorf("the user's script wrote %q", got)
			}
		}},
		{"an upgrade", func(t *testing.T) {
			w.edit(t, fmt.Sprintf("%q", components.PreviousKubernetes), fmt.Sprintf("%q", components.Default().Kubernetes))
			maintain(t, []string{"plan", w.inventory}, []string{"apply", "-yes", w.inventory})
			w.unchanged(t)
		}},
		{"a host that would not come back is refused", func(t *testing.T) {
			w.ssh(t, "huashan", "systemctl disable kubelet")
			stops(t, "huashan", "kubelet.service: not enabled at boot [reboot-drift] hint: repair the host first: kinstall apply -limit huashan")
			w.apply(t, "-limit", "huashan")
		}},
		{"a workload that does not recover stops the run, also when it is resumed", func(t *testing.T) {
			w.edit(t, `"3m"`, `"5s"`)
			w.edit(t, `"90s"`, `"15s"`)
			delay(t, "kunlun", "db", 3600)
			stops(t, "kunlun", "StatefulSet default/db has 1 of 2 ready pods")
			stops(t, "wudang", "the workloads of kunlun have not recovered")
		}},
		{"the last ready replica stays", func(t *testing.T) {
			w.mustKubectl(t, "annotate", "node", "kunlun", "kinstall.io/awaits-recovery-")
			uid := []string{"get", "pod", "db-1", "-o", "jsonpath={.metadata.uid} {.metadata.deletionTimestamp}"}
			before := w.mustKubectl(t, uid...)
			stops(t, "wudang", "it is the last ready replica of StatefulSet default/db")
			if now := w.mustKubectl(t, uid...); now != before {
				t.Errorf("the pod %s is now %s", before, now)
			}
		}},
		{"the run continues when the replica is ready", func(t *testing.T) {
			w.edit(t, `"5s"`, `"3m"`)
			delay(t, "kunlun", "db", 0)
			ready(t, "db")
			w.mustRun(t, "reboot", w.inventory, "-yes", "-limit", "kunlun,wudang")
			w.unchanged(t)
		}},
	})
}
