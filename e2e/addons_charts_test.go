package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan/render"
)

// helmRelease is a chart with its values. Tests pass the same release to kinstall and to helm, and
// compare the results.
type helmRelease struct {
	name, namespace, chart string
	values                 []string
}

func (r helmRelease) block() string {
	files, _ := json.Marshal(append([]string{}, r.values...)) // a JSON list is also valid HCL
	return fmt.Sprintf("addon %q {\n  chart = %q\n  namespace = %q\n  values_files = %s\n  timeout = \"90s\"\n}\n", r.name, r.chart, r.namespace, files)
}

func (r helmRelease) flags() string {
	flags := r.name + " " + r.chart + " -n " + r.namespace
	for _, file := range r.values {
		flags += " -f " + file
	}
	return flags
}

// TestAddonsRealCharts installs other projects' charts, which are not part of this repository.
//
// KINSTALL_CHARTS names a directory with one folder for each release, in the order of installation.
// The folder's name is the release name, after an optional prefix that ends with an underscore. The
// folder contains:
//   - chart/: the chart
//   - namespace: a file with the name of the namespace
//   - *.yaml: optional values files
//
// The lab has no registry, so the pods don't start. Each release must still be deployed.
func TestAddonsRealCharts(t *testing.T) {
	partOf(t, "addons")
	if os.Getenv("KINSTALL_CHARTS") == "" {
		t.Skip("KINSTALL_CHARTS names no directory")
	}
	folders, _ := filepath.Glob(filepath.Join(os.Getenv("KINSTALL_CHARTS"), "*", "namespace"))
	var releases []helmRelease
	var blocks []string
	for _, file := range folders {
		dir := filepath.Dir(file)
		namespace, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		r := helmRelease{name: filepath.Base(dir), namespace: strings.TrimSpace(string(namespace)), chart: filepath.Join(dir, "chart")}
		r.name = r.name[strings.IndexByte(r.name, '_')+1:]
		r.values, _ = filepath.Glob(filepath.Join(dir, "*.yaml"))
		releases, blocks = append(releases, r), append(blocks, r.block())
	}
	inMirror(t, (*components.Builder).BuildHelm)
	w := newWorld(t, "e2e-charts", kubernetes("single")...)
	w.apply(t)
	w.mustKubectl(t, "cordon", "taishan") // keep the pods unscheduled, because their images can't be pulled
	w.setAddons(t, blocks...)
	w.mustRun(t, "validate", w.inventory)
	r := w.run(t, "apply", "-yes", "-parallelism", "4", w.inventory)
	t.Logf("applied in %s: %s", r.elapsed.Round(time.Second), r.stdout[max(0, len(r.stdout)-12000):]+r.stderr)

	var second render.Document
	if r := w.run(t, "plan", "-json", w.inventory); json.Unmarshal([]byte(r.stdout), &second) != nil || r.code != 0 {
		t.Errorf("the second plan: %d\n%s\n%+v", r.code, r.stderr, second.Health)
	}
	for _, c := range second.Changes {
		if c.Block == "addon" {
			t.Errorf("the second plan has %s %s %v %+v", c.Action, c.ID, c.Reasons, c.Text)
		}
	}
	for _, r := range releases {
		t.Run(r.name, func(t *testing.T) {
			if status := w.helm(t, "status "+r.name+" -n "+r.namespace); !strings.Contains(status, "STATUS: deployed") {
				t.Fatalf("%.400s", status)
			}
			// Compare kinstall's manifest with the manifest that helm renders against the same
			// cluster. Only generated values, such as passwords, may differ. Rendering twice shows
			// which values are generated.
			ours := w.helm(t, "get manifest "+r.name+" -n "+r.namespace)
			theirs := w.helm(t, "template "+r.flags()+" --dry-run=server --no-hooks --take-ownership")
			again := w.helm(t, "template "+r.flags()+" --dry-run=server --no-hooks --take-ownership")
			if diff := cmp.Diff(stableLines(theirs, theirs, again), stableLines(ours, theirs, again)); diff != "" {
				t.Errorf("(-helm +kinstall):\n%.3000s", diff)
			}
		})
	}
	comparePlanTimes(t, w, releases)
}

// stableLines returns the lines of a manifest without its generated values, so that manifests can
// be compared. The arguments first and second are two renderings of the same chart. A line that
// differs between them contains a generated value, and is returned empty.
//
// One chart generates a password at installation, and reads the password with Helm's lookup
// function afterwards. This changes the quotes around the password and the checksums of its Secret,
// so stableLines also removes these quotes and checksums.
func stableLines(manifest, first, second string) []string {
	split := func(text string) (lines []string) {
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); line != "" && line != "---" && !strings.HasPrefix(line, "checksum/secret") {
				if strings.HasPrefix(line, "admin-password:") {
					line = strings.ReplaceAll(line, `"`, "")
				}
				lines = append(lines, line)
			}
		}
		return lines
	}
	lines, a, b := split(manifest), split(first), split(second)
	for i := range min(len(lines), len(a), len(b)) {
		if a[i] != b[i] {
			lines[i] = ""
		}
	}
	return lines
}

// TestBenchmarkAddons measures a plan that finds no changes. The cluster has 20 charts with 900
// objects.
func TestBenchmarkAddons(t *testing.T) {
	partOf(t, "bench")
	inMirror(t, (*components.Builder).BuildHelm)
	w := newWorld(t, "bench-addons", kubernetes("single")...)
	const template = `{{- range until 9 }}{{ $name := printf "part-%d" . }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: {{ $name }}}
spec:
  replicas: 0
  selector: {matchLabels: {app: {{ $name }}}}
  template:
    metadata: {labels: {app: {{ $name }}}}
    spec: {serviceAccountName: {{ $name }}, containers: [{` + toolboxContainer + `, resources: {requests: {cpu: 10m}}}]}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}}
spec: {clusterIP: None, selector: {app: {{ $name }}}, ports: [{port: 80}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $name }}}
data: {settings: {{ repeat 100 "key = value; " | quote }}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $name }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ $name }}}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
{{- end }}
`
	var releases []helmRelease
	var blocks []string
	for i := range 20 {
		name := fmt.Sprint("chart-", i)
		releases, blocks = append(releases, helmRelease{name: name, namespace: name, chart: "./" + name}), append(blocks, w.chart(t, name, template))
	}
	w.setAddons(t, blocks...)
	w.apply(t)
	w.unchanged(t)
	comparePlanTimes(t, w, releases)
}

// comparePlanTimes reports the time and memory that a plan uses, compared with `helm template |
// kubectl diff`.
func comparePlanTimes(t *testing.T, w *world, releases []helmRelease) {
	t.Helper()
	command, begin := w.lab.Exec(t.Context(), w.kinstall, "plan", w.inventory), time.Now()
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%.3000s", err, out)
	}
	ours, theirs := time.Since(begin), time.Duration(0)
	kubectl := mirrored(w, "dl.k8s.io/release/v%s/bin/linux/amd64/kubectl", components.Default().Kubernetes)
	for _, r := range releases {
		// Set the namespace in the context, because kubectl refuses -n for a manifest that also
		// names other namespaces.
		w.mustKubectl(t, "config", "set-context", "--current", "--namespace", r.namespace)
		diff := w.exec(t, "sh", "-c", fmt.Sprintf("%s template %s --no-hooks --include-crds --kube-version %s | %s --kubeconfig %s diff --server-side --force-conflicts --field-manager helm -f - >/dev/null",
			w.helmCommand(t)[0], r.flags(), components.Default().Kubernetes, kubectl, w.administrator(t)))
		if theirs += diff.elapsed; diff.code > 1 {
			t.Logf("%s: %.300s", r.name, diff.stderr)
		}
	}
	usage, _ := command.ProcessState.SysUsage().(*syscall.Rusage)
	t.Logf("%d charts: kinstall plan %.1f s and %d MB, helm template | kubectl diff --server-side %.1f s, ratio %.2f",
		len(releases), ours.Seconds(), usage.Maxrss/1000, theirs.Seconds(), ours.Seconds()/theirs.Seconds())
}
