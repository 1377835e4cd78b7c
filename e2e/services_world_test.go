package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/e2e/pulse"
	"github.com/kinstall/kinstall/plan/render"
)

var serviceWorkers = []string{"huashan", "kunlun", "taishan"}

// newServiceWorld boots the machines of services.hcl, after replacing the given pairs of texts in it.
func newServiceWorld(t *testing.T, name string, images []string, edits ...string) *world {
	t.Helper()
	inMirror(t, (*components.Builder).BuildAdmit)
	w := newEmptyWorld(t, name, kubernetes("services")...)
	for pair := range slices.Chunk(edits, 2) {
		w.edit(t, pair[0], pair[1])
	}
	inv, v := w.load(t), components.Default()
	v.Kubernetes, v.Etcd = inv.Cluster.Version, inv.Etcd.Version
	buildVersions(t, v)
	for _, image := range append(images, components.Admit) {
		w.edit(t, "images = {", fmt.Sprintf("images = { %q = %q,", image, filepath.Join(w.mirror.Dir, strings.Replace(image, ":", "/", 1)+".tar")))
	}
	if err := w.lab.Up(t.Context(), w.machines(t)); err != nil {
		t.Fatal(err)
	}
	return w
}

// webServers returns a workload of web servers that exit on SIGTERM, after a preStop hook. Its pods have
// the labels app=NAME and service=SERVICE. The last arguments add fields to the workload and the pod.
func webServers(kind, name, service, spec, podSpec string) string {
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: %s
metadata: {name: %s}
spec: {selector: {matchLabels: {app: %[2]s}}, template: {metadata: {labels: {app: %[2]s, service: %[3]s}}, spec: {
  terminationGracePeriodSeconds: 8,
  containers: [{name: a, image: %[6]q, readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}, lifecycle: {preStop: {sleep: {seconds: 4}}}}],
  %[5]s}}, %[4]s}
`, kind, name, service, spec, podSpec, components.Admit) + serviceFor(service, "service: "+service)
}

func serviceFor(name, selector string) string {
	return fmt.Sprintf("---\napiVersion: v1\nkind: Service\nmetadata: {name: %s}\nspec: {selector: {%s}, ports: [{port: 8080}]}\n", name, selector)
}

func pinnedTo(node string) string { return "nodeSelector: {kubernetes.io/hostname: " + node + "}" }

// installWebhook starts a webhook for all pods outside its own namespace, with one replica on a node.
func (w *world) installWebhook(t *testing.T, node string) {
	t.Helper()
	w.exec(t, strings.Fields("openssl req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.crt -subj /CN=admit -addext subjectAltName=DNS:admit.policy.svc")...)
	w.mustKubectl(t, "create", "namespace", "policy")
	w.mustKubectl(t, "-n", "policy", "create", "secret", "tls", "admit", "--key=tls.key", "--cert=tls.crt")
	w.create(t, strings.NewReplacer("8080", "8443", "{name: admit}", "{name: admit, namespace: policy}", "{name: a,", "{name: a, volumeMounts: [{name: tls, mountPath: /tls}],").
		Replace(webServers("Deployment", "admit", "admit", "", pinnedTo(node)+", volumes: [{name: tls, secret: {secretName: admit}}]")))
	w.awaitWorkloads(t, "policy", "deployment/admit")
	w.create(t, fmt.Sprintf(`apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: admit}
webhooks:
- name: pods.policy.example
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: policy, name: admit, port: 8443}, caBundle: %s}
  namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [policy]}]}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
`, must(json.Marshal(must(os.ReadFile(filepath.Join(w.dir, "tls.crt")))))))
}

// probeServices connects to each Service five times a second, through a node. The returned function
// ends that, and returns the number of failures of each Service that has any.
func (w *world) probeServices(t *testing.T, through string) func() map[string]int {
	t.Helper()
	inv := w.load(t)
	node, _ := inv.Host(through)
	w.ssh(t, through, "sysctl -w net.ipv4.icmp_ratemask=0") // so that each rejected connection fails at once
	if r := w.exec(t, "ip", "route", "replace", inv.Cluster.ServiceCIDR.String(), "via", node.Address.String()); r.code != 0 {
		t.Fatal(r)
	}
	stops := map[string]func() pulse.Seen{}
	for line := range strings.Lines(w.mustKubectl(t, "get", "services", "-A", "-o", `jsonpath={range .items[*]}{.metadata.namespace}/{.metadata.name} {.spec.clusterIP} {.spec.ports[0].port}{"\n"}{end}`)) {
		words := strings.Fields(line)
		if words[0] == "default/kubernetes" || words[1] == "None" {
			continue
		}
		connect := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			conn, err := w.lab.DialContext(ctx, "tcp", net.JoinHostPort(words[1], words[2]))
			if err != nil {
				return err
			}
			return conn.Close()
		}
		eventually(t, 2*time.Minute, words[0]+" answers", func() string {
			if err := connect(); err != nil {
				return err.Error()
			}
			return ""
		})
		var beats atomic.Int64
		stops[words[0]] = sync.OnceValue(pulse.Start(func() error {
			if beats.Add(1)%2 == 0 {
				return nil
			}
			return connect()
		}))
		t.Cleanup(func() { stops[words[0]]() })
	}
	return func() map[string]int {
		failed := map[string]int{}
		for _, name := range slices.Sorted(maps.Keys(stops)) {
			if lost := stops[name]().Lost; len(lost) > 0 {
				t.Logf("%s lost %d connections, from %s to %s", name, len(lost), lost[0], lost[len(lost)-1])
				failed[name] = len(lost)
			}
		}
		return failed
	}
}

// lostInSwitchovers limits the failed probes of a Service for which the plan has announced that an
// operator restarts its pods. It allows two seconds for each of three switchovers.
const lostInSwitchovers = 30

// maintain runs a command while it probes all Services through a node. The plan, the probes and the
// final report must all show exactly the wanted outages.
func (w *world) maintain(t *testing.T, through string, wanted []string, args ...string) (doc render.Document) {
	t.Helper()
	stop := w.probeServices(t, through)
	t.Log("begins at", time.Now().Format("15:04:05.000"))
	r := w.run(t, append(args, "-yes", "-json", w.inventory)...)
	lost, outages := stop(), map[string][]string{"announced": nil, "reported": nil}
	for line := range strings.Lines(r.stdout) {
		var event struct {
			rebootEvent
			Plan     render.Document
			Services struct{ Outages []struct{ Service string } }
		}
		if err := json.Unmarshal([]byte(line), &event); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		if event.Type == "plan" {
			doc = event.Plan
		} else if event.Text+event.Error != "" && !strings.HasPrefix(event.Text, "uploading") || event.Type == "report" {
			t.Logf("%.700s", strings.TrimSpace(line))
		}
		for _, o := range event.Services.Outages {
			outages["reported"] = append(outages["reported"], o.Service)
		}
	}
	for _, e := range slices.Concat(doc.Services, doc.Workloads) {
		if t.Log(e.Summary); strings.Contains(e.Summary, "may be down while the API is unavailable") {
			// A lab machine reboots in about the time for which a Lease is valid.
			delete(lost, e.Service)
			outages["reported"] = slices.DeleteFunc(outages["reported"], func(name string) bool { return name == e.Service })
		} else if e.Service != "" && e.Outage {
			outages["announced"] = append(outages["announced"], e.Service)
		} else if e.Code == "service-switchover" && lost[e.Service] <= lostInSwitchovers {
			delete(lost, e.Service)
		}
	}
	outages["measured"] = slices.Collect(maps.Keys(lost))
	if r.code != 0 {
		t.Fatalf("exit code %d: %v\n%s", r.code, doc.Problems, r.stderr)
	}
	slices.Sort(wanted)
	for how, got := range outages {
		if slices.Sort(got); !slices.Equal(got, wanted) {
			t.Errorf("%s outages: %q, want %q", how, got, wanted)
		}
	}
	return doc
}
