package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan/inventory"
)

// upgradeWorkload is a Service with two pods, of which one may be evicted at a time. A terminating
// pod keeps serving for a while, because its clients learn of the termination later.
const upgradeWorkload = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 20
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: web}}}
      containers:
      - name: web
        image: kinstall.example/toolbox:1
        imagePullPolicy: IfNotPresent
        command: [sh, -c, "mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 8080 -h /www"]
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1}
        lifecycle: {preStop: {sleep: {seconds: 8}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec:
  minAvailable: 1
  selector: {matchLabels: {app: web}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080, nodePort: 30080}]
`

// TestUpgrade upgrades a cluster by one minor version, goes back, and upgrades it again. Meanwhile,
// clients read and write the API and query a Service, each ten times per second. First, a version
// that fails to start is rolled back on the first control-plane node.
func TestUpgrade(t *testing.T) {
	partOf(t, "changes")
	shared, err := prepared()
	if err != nil {
		t.Fatal(err)
	}
	defaults := components.PreviousDefaults()
	buildVersions(t, defaults)
	w := newWorld(t, "e2e-upgrade", kubernetes("upgrade")...)
	w.edit(t, components.Previous().Etcd, defaults.Etcd)
	w.edit(t, components.Default().Containerd, defaults.Containerd)
	before, after := "v"+components.PreviousKubernetes, "v"+components.Default().Kubernetes
	workers := []string{"huashan", "kunlun"}
	all := slices.Concat(masters, workers)
	r := w.apply(t)
	t.Logf("%s on five machines: %s", before, r.elapsed.Round(100*time.Millisecond))
	// The five machines may share two processors. Their uploads would then take the processor time
	// of the API servers, which they don't on real machines.
	for _, host := range all {
		w.ssh(t, host, `renice -n 10 -p "$(systemctl show -P MainPID ssh)"`)
	}
	w.create(t, upgradeWorkload)
	eventually(t, 2*time.Minute, "the service has two pods", func() string {
		if r := w.kubectl(t, "get", "deployment", "web", "-o", "jsonpath={.status.readyReplicas}"); r.stdout != "2" {
			return r.String()
		}
		return ""
	})
	good, err := os.ReadFile(w.inventory)
	if err != nil {
		t.Fatal(err)
	}

	previous, current := fmt.Sprintf("%q", before[1:]), fmt.Sprintf("%q", after[1:])
	w.mustKubectl(t, "create", "namespace", "writes")

	// A moment has come when its command succeeds on one of the machines.
	type moment struct {
		what     string
		machines []string
		command  string
	}
	const begun, manifest = "/run/upgrade-begun", "/etc/kubernetes/manifests/kube-apiserver.yaml"
	newKubelet := func(machines []string) moment {
		return moment{"the kubelet", machines, "[ /usr/local/bin/kubelet -nt " + begun + " ]"}
	}
	// change applies the inventory, after one killed apply for each moment. No request may fail.
	change := func(t *testing.T, version string, kills ...moment) {
		balancer := addresses["emei"] + ":8443"
		polls := []func() *poller{w.poll(t, "the API through the balancer", balancer, "/version"), w.pollURL(t, "the service", "http://"+addresses["emei"]+":30080/")}
		writes := w.writes(t, w.administrator(t), balancer)
		for _, host := range all {
			w.ssh(t, host, "touch "+begun)
		}
		for _, kill := range kills {
			b := w.begin(t, "apply", "-yes", "-lock-timeout", "2m", w.inventory)
			on := holds(t, w, b, 8*time.Minute, kill.machines, kill.command)
			b.kill(t)
			t.Logf("killed at %s, after %s: %s on %s is new", time.Now().Format(time.TimeOnly), time.Since(b.begin).Round(time.Second), kill.what, on)
			sound(t, w, all)
		}
		t.Logf("the last apply took %s", w.apply(t, "-lock-timeout", "2m").elapsed.Round(time.Second))
		for _, stop := range polls {
			if p := stop(); len(p.Lost) > 0 {
				t.Errorf("%s: %v", p, p.Lost)
			}
		}
		if seen := writes(); len(seen.Lost) > 0 {
			t.Errorf("failed writes: %v", seen.Lost)
		}
		upgradedTo(t, w, all, version)
		w.unchanged(t)
	}

	tell(t, []chapter{
		{"a version that the source lacks", func(t *testing.T) {
			defer w.write(t, string(good))
			missing := inventory.MinorOf(components.PreviousKubernetes) + ".99"
			w.edit(t, fmt.Sprintf("%q", components.PreviousKubernetes), fmt.Sprintf("%q", missing))
			r := w.run(t, "plan", w.inventory)
			t.Log(r)
			if r.code != 1 || !strings.Contains(r.stderr, missing) {
				t.Errorf("%s", r)
			}
		}},
		{"a version that does not start", func(t *testing.T) { badVersion(t, w, shared.mirror.Dir, string(good)) }},
		{"killed three times", func(t *testing.T) {
			w.edit(t, previous, current)
			w.expectPlan(t, "# Upgrade of Kubernetes "+before[1:]+" → "+after[1:], "To undo this upgrade, set version = "+previous)
			change(t, after, moment{"an API server's manifest", masters, hasText(manifest, after)}, newKubelet(masters), newKubelet(workers))
		}},
		{"objects that the previous version lacks", func(t *testing.T) {
			w.edit(t, current, previous)
			w.create(t, newerObjects)
			if r := w.run(t, "apply", "-yes", w.inventory); r.code != 1 || !strings.Contains(oneLine(r.stdout), "has no API for DeviceTaintRule newer [downgrade-unreadable]") {
				t.Fatalf("the downgrade was not refused: %s", r)
			}
			w.mustKubectl(t, "delete", "devicetaintrule", "newer")
			w.expectPlan(t, "# Downgrade of Kubernetes "+after[1:]+" → "+before[1:])
		}},
		{"the way back is killed three times", func(t *testing.T) {
			change(t, before, newKubelet(workers), newKubelet(masters), moment{"an API server's manifest", masters, hasText(manifest, before)})
			if !slices.ContainsFunc(masters, func(host string) bool {
				return strings.Contains(w.ssh(t, host, "ls /var/lib/etcd-backups"), "before-downgrade")
			}) {
				t.Error("no snapshot was taken")
			}
		}},
		{"upgraded again, with etcd", func(t *testing.T) {
			w.edit(t, previous, current)
			w.edit(t, fmt.Sprintf("%q", defaults.Etcd), fmt.Sprintf("%q", components.Default().Etcd))
			change(t, after)
		}},
	})
}

// newerObjects has an object whose API the previous minor version does not serve by default.
const newerObjects = `
apiVersion: resource.k8s.io/v1
kind: DeviceTaintRule
metadata: {name: newer}
spec:
  taint: {key: example.com/broken, effect: NoSchedule}
`

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// expectPlan checks that a plan succeeds and has the given texts, regardless of line breaks.
func (w *world) expectPlan(t *testing.T, texts ...string) {
	t.Helper()
	r := w.mustRun(t, "plan", w.inventory)
	for _, text := range texts {
		if !strings.Contains(oneLine(r.stdout), text) {
			t.Fatalf("the plan lacks %q: %s", text, r)
		}
	}
}

// The function `sound` checks that no kubelet is newer than the oldest API server.
func sound(t *testing.T, w *world, all []string) {
	t.Helper()
	oldest := ""
	for _, host := range masters {
		version := w.ssh(t, host, "sed -n 's/.*image: .*:\\(v[0-9.]*\\).*/\\1/p' /etc/kubernetes/manifests/kube-apiserver.yaml")
		if oldest == "" || version < oldest {
			oldest = version
		}
	}
	for _, host := range all {
		if version := strings.TrimPrefix(w.ssh(t, host, "/usr/local/bin/kubelet --version"), "Kubernetes "); version > oldest {
			t.Errorf("the kubelet of %s is %s, and there is an API server of %s", host, version, oldest)
		}
	}
}

// upgradedTo checks that all nodes run the version, are Ready and are schedulable.
func upgradedTo(t *testing.T, w *world, all []string, version string) {
	t.Helper()
	lines := strings.Split(w.mustKubectl(t, "get", "nodes", "--no-headers"), "\n")
	for _, line := range lines {
		if f := strings.Fields(line); len(f) < 5 || f[1] != "Ready" || f[4] != version {
			t.Errorf("node: %s", line)
		}
	}
	if len(lines) != len(all) {
		t.Errorf("%d nodes, not %d", len(lines), len(all))
	}
	for _, host := range masters {
		// Ask the running binary for its version, because firewalls block queries from outside the
		// host.
		if runs := w.ssh(t, host, "/proc/$(pidof kube-apiserver)/exe --version"); !strings.Contains(runs, version) {
			t.Errorf("the API server of %s: %s", host, runs)
		}
		for _, name := range []string{"kube-controller-manager", "kube-scheduler"} {
			if image := w.ssh(t, host, "grep image: /etc/kubernetes/manifests/"+name+".yaml"); !strings.Contains(image, version) {
				t.Errorf("%s on %s: %s", name, host, image)
			}
		}
	}
}

// badVersion tries to upgrade to a fake Kubernetes version whose API server image has no API server
// binary. The apply must fail and roll back without losing an API request.
func badVersion(t *testing.T, w *world, mirror, good string) {
	version := components.Default().Kubernetes
	bad := inventory.MinorOf(version) + ".99"
	other := t.TempDir()
	folder := filepath.Join(other, "dl.k8s.io/release/v"+bad+"/bin/linux/amd64")
	if err := os.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	link := func(from, to string) {
		t.Helper()
		if err := os.Symlink(from, to); err != nil {
			t.Fatal(err)
		}
	}
	entries, err := os.ReadDir(mirror)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.Name() != "dl.k8s.io" {
			link(filepath.Join(mirror, e.Name()), filepath.Join(other, e.Name()))
		}
	}
	from := filepath.Join(mirror, "dl.k8s.io/release/v"+version+"/bin/linux/amd64")
	for _, name := range []string{"kubelet", "kube-proxy", "kube-controller-manager.tar", "kube-scheduler.tar"} {
		link(filepath.Join(from, name), filepath.Join(folder, name))
	}
	link(filepath.Join(filepath.Dir(w.kinstall), toolboxFile), filepath.Join(folder, "kube-apiserver.tar"))

	defer w.write(t, good)
	w.edit(t, "source = var.mirror", fmt.Sprintf("source = %q", other))
	w.edit(t, fmt.Sprintf("%q", components.PreviousKubernetes), fmt.Sprintf("%q", bad))
	api := w.poll(t, "the API through the balancer", addresses["emei"]+":8443", "/version")
	r := w.run(t, "apply", "-yes", w.inventory)
	seen := api()
	t.Logf("refused in %s; %s", r.elapsed.Round(100*time.Millisecond), seen)
	if shown := strings.Join(strings.Fields(r.stdout+r.stderr), " "); r.code != 1 || !strings.Contains(shown, "was rolled back") || !strings.Contains(shown, "not started") {
		t.Errorf("want a rollback on one host, and steps not started on the others: %s", r)
	}
	if len(seen.Lost) > 0 {
		t.Errorf("lost: %v", seen.Lost)
	}
	upgradedTo(t, w, nodesOf(t, w), "v"+components.PreviousKubernetes)
}

// nodesOf returns the names of the cluster's nodes.
func nodesOf(t *testing.T, w *world) []string {
	t.Helper()
	return strings.Fields(w.mustKubectl(t, "get", "nodes", "-o", "jsonpath={.items[*].metadata.name}"))
}
