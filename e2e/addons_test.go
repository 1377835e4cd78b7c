package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestAddons creates, changes and removes user-defined add-ons, and tests add-ons that fail.
func TestAddons(t *testing.T) {
	partOf(t, "addons")
	w := newWorld(t, "e2e-addons", kubernetes("addons")...)
	const manifest = `apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: toolbox, image: "kinstall.example/toolbox:1", imagePullPolicy: IfNotPresent, command: [sleep, "1000000"]}
---
apiVersion: v1
kind: Secret
metadata: {name: key, namespace: shop}
stringData: {password: correct-horse}
---
apiVersion: v1
kind: Namespace
metadata: {name: shop}
`
	w.put(t, "shop.yaml", []byte(manifest), 0o600)
	const addon = `
addon "shop" {
  manifests = ["shop.yaml"]
  images    = ["kinstall.example/toolbox:1"]
}
`
	w.edit(t, routesBlock, routesBlock+"\n"+addon)
	w.edit(t, `images = { "kinstall.example/toolbox:1" = "toolbox.tar" }`, "") // no longer needed, because the add-on lists the image and so the bundle gets it
	tell(t, []chapter{
		{"a bundle has everything for an air-gapped site", func(t *testing.T) {
			w.mustRun(t, "bundle", w.inventory, "-out", "site")
			w.edit(t, "source = var.mirror", `source = "site"`)
			if r := w.mustRun(t, "bundle", w.inventory, "-out", "again"); !strings.Contains(r.stdout, " new.") {
				t.Errorf("%s", r)
			}
		}},
		{"they come with the cluster, and their pods are seen", func(t *testing.T) {
			r := w.apply(t, "-verbose") // a first apply shows its steps only with -verbose
			if strings.Contains(r.stdout, "correct-horse") {
				t.Error("the plan shows what the Secret holds")
			}
			if ready := w.mustKubectl(t, "get", "deployment", "web", "-n", "shop", "-o", "jsonpath={.status.readyReplicas}"); ready != "1" {
				t.Errorf("%s pods are ready", ready)
			}
			w.unchanged(t)
		}},
		{"what somebody changes on the cluster is named, and set again", func(t *testing.T) {
			w.mustKubectl(t, "scale", "deployment", "web", "-n", "shop", "--replicas=0")
			w.unchanged(t) // the manifest does not set replicas, so scaling is not drift
			w.mustKubectl(t, "set", "image", "deployment/web", "-n", "shop", "toolbox=kinstall.example/other:1")
			if r := w.run(t, "plan", w.inventory); !strings.Contains(r.stdout, "changed on the cluster") {
				t.Errorf("%s", r)
			}
			w.mustKubectl(t, "scale", "deployment", "web", "-n", "shop", "--replicas=1")
			w.apply(t)
			w.unchanged(t)
		}},
		{"pods that don't start fail the apply, with the cause", func(t *testing.T) {
			w.put(t, "shop.yaml", []byte(strings.Replace(manifest, "[sleep, ", `["no-such-program", `, 1)), 0o600)
			begin := time.Now()
			r := w.run(t, "apply", "-yes", w.inventory)
			t.Logf("failed after %s", time.Since(begin).Round(time.Second))
			if said := strings.Join(strings.Fields(r.stdout+r.stderr), " "); r.code != 1 || !strings.Contains(said, "no-such-program") {
				t.Errorf("%s", r)
			}
			if r := w.run(t, "plan", w.inventory); !strings.Contains(strings.Join(strings.Fields(r.stdout), " "), "its pods are not ready") {
				t.Errorf("the next plan does not say it: %s", r)
			}
			w.put(t, "shop.yaml", []byte(manifest), 0o600)
			w.apply(t)
			w.unchanged(t)
		}},
		{"a manifest that the API refuses is not applied", func(t *testing.T) {
			w.put(t, "shop.yaml", []byte(strings.Replace(manifest, "matchLabels: {app: web}", "matchLabels: {app: wbe}", 1)), 0o600)
			if r := w.run(t, "apply", "-yes", w.inventory); r.code != 1 || !strings.Contains(r.stdout, "add-on shop is not applied") {
				t.Errorf("%s", r)
			}
			w.put(t, "shop.yaml", []byte(manifest), 0o600)
			w.unchanged(t)
		}},
		{"metrics-server tells what nodes use", func(t *testing.T) { metricsServer(t, w) }},
		{"volumes are made on the node that a pod runs on", func(t *testing.T) { localStorage(t, w) }},
		{"a service of one's own runs on the host, and one that does not is rolled back", func(t *testing.T) {
			const unit = "[Service]\nExecStart=/usr/bin/socat OPENSSL-LISTEN:8081,fork,reuseaddr,verify=0,cert=/etc/greeting.crt,key=/etc/greeting.key SYSTEM:'cat /etc/greeting'\n[Install]\nWantedBy=multi-user.target\n"
			w.put(t, "greeting.service", []byte(unit), 0o600)
			w.put(t, "greeting", []byte("hello\n"), 0o600)
			const step = `
step "greeting" {
  hosts = ["huashan"]
  files = {
    "/etc/greeting"                        = "greeting"
    "/etc/systemd/system/greeting.service" = "greeting.service"
  }
  certificate = "/etc/greeting.crt"
  cert_sans   = ["greeting.example.com"]
  unit        = "greeting.service"
}
`
			w.edit(t, routesBlock, routesBlock+"\n"+step)
			w.apply(t)
			w.unchanged(t)
			greets := func() string {
				return w.ssh(t, "huashan", "socat -u OPENSSL:127.0.0.1:8081,cafile=/etc/kubernetes/pki/ca.crt,commonname=greeting.example.com -")
			}
			if said := greets(); said != "hello" {
				t.Errorf("it says %q", said)
			}
			w.put(t, "greeting.service", []byte(strings.Replace(unit, "socat", "no-such-program", 1)), 0o600)
			if r := w.run(t, "apply", "-yes", w.inventory); r.code != 1 || !strings.Contains(r.stdout+r.stderr, "rolled back") {
				t.Errorf("%s", r)
			}
			if said := greets(); said != "hello" {
				t.Errorf("after a change that was rolled back it says %q", said)
			}
			w.edit(t, step, "")
			w.apply(t)
			if left := w.ssh(t, "huashan", "ls /etc/greeting* /etc/systemd/system/greeting.service 2>/dev/null; systemctl is-active greeting || true"); left != "inactive" {
				t.Errorf("left: %s", left)
			}
		}},
		{"a command runs once, and again when it has changed", func(t *testing.T) {
			const unit = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c 'echo one >>/run/counted'\n[Install]\nWantedBy=multi-user.target\n"
			w.put(t, "count.service", []byte(unit), 0o600)
			const step = `
step "count" {
  hosts = ["huashan"]
  files = { "/etc/systemd/system/count.service" = "count.service" }
  unit  = "count.service"
}
`
			w.edit(t, routesBlock, routesBlock+"\n"+step)
			w.apply(t)
			w.unchanged(t)
			w.put(t, "count.service", []byte(strings.Replace(unit, "echo one", "echo two", 1)), 0o600)
			w.apply(t)
			w.unchanged(t)
			if counted := w.ssh(t, "huashan", "cat /run/counted"); counted != "one\ntwo" {
				t.Errorf("it ran as %q", counted)
			}
			w.put(t, "count.service", []byte(strings.Replace(unit, "echo one", "echo no disk >&2; exit 1; #", 1)), 0o600)
			if r := w.run(t, "apply", "-yes", w.inventory); r.code != 1 || !strings.Contains(strings.Join(strings.Fields(r.stdout+r.stderr), " "), "no disk") {
				t.Errorf("%s", r)
			}
			w.edit(t, step, "")
			w.apply(t)
		}},
		{"hosts share a secret that nobody is told", func(t *testing.T) {
			const step = `
step "queue" {
  secret    = "/var/lib/queue/cookie"
  directory = "/var/lib/queue"
  user      = "daemon"
}
`
			w.edit(t, routesBlock, routesBlock+"\n"+step)
			r := w.apply(t)
			w.unchanged(t)
			read := func(host string) string {
				return w.ssh(t, host, "stat -c '%a %U' /var/lib/queue/cookie && cat /var/lib/queue/cookie")
			}
			found := read("huashan")
			mode, secret, _ := strings.Cut(found, "\n")
			if mode != "600 daemon" || len(secret) != 64 || read("hengshan") != found {
				t.Errorf("the hosts have %q and %q", found, read("hengshan"))
			}
			if strings.Contains(r.stdout+r.stderr, secret) {
				t.Error("the apply has told it")
			}
			w.ssh(t, "hengshan", "rm /var/lib/queue/cookie")
			w.apply(t)
			if again := read("hengshan"); again != found {
				t.Errorf("%q came back as %q", found, again)
			}
			w.edit(t, step, "")
			w.apply(t)
			if left := w.ssh(t, "hengshan", "ls -A /var/lib/queue"); left != "" {
				t.Errorf("left: %s", left)
			}
		}},
		{"a chart comes, changes by a value, and leaves", func(t *testing.T) {
			w.put(t, "greeter/Chart.yaml", []byte("apiVersion: v2\nname: greeter\nversion: 1.0.0\n"), 0o600)
			w.put(t, "greeter/templates/greeter.yaml", []byte(`apiVersion: v1
kind: ConfigMap
metadata: {name: greeter}
data: {greeting: "{{ .Values.greeting }}"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: greeter}
---
apiVersion: batch/v1
kind: Job
metadata: {name: greeter, annotations: {helm.sh/hook: "post-install,post-upgrade"}}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - {name: toolbox, image: "kinstall.example/toolbox:1", imagePullPolicy: IfNotPresent, command: [echo, "{{ .Values.greeting }}"]}
`), 0o600)
			const chart = "\naddon \"greeter\" {\n  chart     = \"greeter\"\n  namespace = \"greeting\"\n  values    = { greeting = \"hello\" }\n}\n"
			w.edit(t, routesBlock, routesBlock+"\n"+chart)
			w.apply(t)
			w.unchanged(t)
			w.edit(t, `"hello"`, `"welcome"`)
			if r := w.apply(t); !strings.Contains(r.stdout, "greeting: welcome") {
				t.Errorf("the plan does not show the change: %s", r)
			}
			w.unchanged(t)
			if said := w.mustKubectl(t, "get", "configmap", "greeter", "-n", "greeting", "-o", "jsonpath={.data.greeting}"); said != "welcome" {
				t.Errorf("it says %q", said)
			}
			inMirror(t, (*components.Builder).BuildAddons)
			for command, want := range map[string]string{"list": "greeter-1.0.0", "get values greeter": "greeting: welcome", "status greeter": "REVISION: 2"} {
				if r := w.exec(t, append([]string{filepath.Join(w.mirror.Dir, components.Helm), "--kubeconfig", w.administrator(t), "-n", "greeting"}, strings.Fields(command)...)...); !strings.Contains(r.stdout, want) {
					t.Errorf("helm %s: %s", command, r)
				}
			}
			w.edit(t, strings.Replace(chart, "hello", "welcome", 1), "")
			w.apply(t)
			if left := w.mustKubectl(t, "get", "configmaps,secrets,clusterroles", "-n", "greeting", "-o", "name"); strings.Contains(left, "greeter") {
				t.Errorf("left: %s", left)
			}
		}},
		{"they leave, and their namespace stays", func(t *testing.T) {
			w.edit(t, addon, "")
			if r := w.apply(t); !strings.Contains(strings.Join(strings.Fields(r.stdout), " "), "kubectl delete namespace shop") {
				t.Errorf("%s", r)
			}
			if left := w.mustKubectl(t, "get", "deployments,secrets", "-n", "shop", "-o", "name"); left != "" {
				t.Errorf("left: %s", left)
			}
			w.mustKubectl(t, "get", "namespace", "shop")
			w.unchanged(t)
		}},
	})
}
