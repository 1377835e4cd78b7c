package chart

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/hcl/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"

	"github.com/kinstall/kinstall/plan/inventory"
)

const kubernetes = "1.36.3"

// The function rendered returns the objects of an add-on's chart, by kind and name.
func rendered(t *testing.T, a *inventory.Addon) (names []string, objects map[string]string) {
	t.Helper()
	manifest, err := Render(a, a.Chart, kubernetes)
	if err != nil {
		t.Fatal(err)
	}
	objects = map[string]string{}
	for line := range strings.Lines(string(manifest)) {
		if line == "---\n" {
			continue
		}
		var o struct {
			Kind     string
			Metadata struct{ Name string }
		}
		if err := json.Unmarshal([]byte(line), &o); err != nil {
			t.Fatal(err)
		}
		name := o.Kind + " " + o.Metadata.Name
		names, objects[name] = append(names, name), line
	}
	return names, objects
}

// The manifest has the CRDs, the hooks and the objects in Helm's order, and no notes or tests.
func TestRender(t *testing.T) {
	a := &inventory.Addon{Name: "north", Chart: "testdata/shop", Namespace: "shops"}
	names, objects := rendered(t, a)
	want := []string{
		"CustomResourceDefinition carts.example.com",
		"ServiceAccount before-them", "Job post-install", "Job post-rollback", "Job pre-delete", "Job pre-install-pre-upgrade",
		"ServiceAccount before-them", "ConfigMap north", "Role reader", "Role writer", "Service db", "Deployment north-web",
	}
	if diff := cmp.Diff(want, names); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if want := `"data":{"greeting":"hello","kubernetes":"v1.36.3","namespace":"shops","running":"0"}`; !strings.Contains(objects["ConfigMap north"], want) {
		t.Errorf("%s\nwithout %s", objects["ConfigMap north"], want)
	}
	chart, err := loader.Load(a.Chart)
	if err != nil {
		t.Fatal(err)
	}
	if a.Chart, err = chartutil.Save(chart, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	if _, packed := rendered(t, a); !cmp.Equal(objects, packed) {
		t.Errorf("as a package:\n%s", cmp.Diff(objects, packed))
	}
}

// The inventory's values override those of values files, and a later file overrides an earlier
// file.
func TestValues(t *testing.T) {
	dir := t.TempDir()
	first, second := filepath.Join(dir, "first.yaml"), filepath.Join(dir, "second.yaml")
	write(t, first, "greeting: good morning\nreplicas: 2\n")
	write(t, second, "greeting: good evening\ndb: {enabled: false}\n")
	names, objects := rendered(t, &inventory.Addon{Name: "a", Chart: "testdata/shop", ValuesFiles: []string{first, second}, Values: map[string]any{"replicas": int64(3)}})
	if !strings.Contains(objects["ConfigMap a"], "good evening") || !strings.Contains(objects["Deployment a-web"], `"replicas":3`) || slices.Contains(names, "Service db") {
		t.Errorf("%v", objects)
	}
}

// The error for an unusable chart gives the add-on's position in the inventory, and a hint.
func TestUnusable(t *testing.T) {
	for _, tt := range []struct {
		name, file, content string // file is relative to the chart's directory
		values              map[string]any
		want, hint          string
	}{
		{"no chart", "Chart.yaml", "", nil, "no Chart.yaml exists", "helm pull"},
		{"too large", "manual.pdf", "", nil, "exceeds maximum decompressed size", "300 MiB"},
		{"a dependency", "Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\ndependencies: [{name: cache, version: 1.x}]\n", nil, "depends on the chart cache", "helm dependency build"},
		{"another Kubernetes", "Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\nkubeVersion: <1.30\n", nil, "it requires Kubernetes <1.30, but the cluster has 1.36.3", "another version"},
		{"a value", "", "", map[string]any{"replicas": "many"}, "got string, want integer", "helm show values"},
		{"a library", "Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\ntype: library\n", nil, "library chart", "Specify a chart"},
		{"a template", "templates/a.yaml", "a: b\nc: {{ required \"say who\" .Values.who }}", nil, "shop/templates/a.yaml:2", "helm show values"},
		{"no YAML", "templates/a.yaml", "a: b: c", nil, "shop/templates/a.yaml", ""},
		{"no object", "templates/a.yaml", "a: b", nil, "shop/templates/a.yaml", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "shop")
			if err := os.CopyFS(dir, os.DirFS("testdata/shop")); err != nil {
				t.Fatal(err)
			}
			write(t, filepath.Join(dir, "templates/web.yaml"), "") // empty this template, because it calls lookup
			if tt.file != "" {
				write(t, filepath.Join(dir, tt.file), tt.content)
			}
			switch tt.name {
			case "no chart":
				os.Remove(filepath.Join(dir, tt.file))
			case "too large":
				if err := os.Truncate(filepath.Join(dir, tt.file), 301<<20); err != nil {
					t.Fatal(err)
				}
			}
			checkRefused(t, &inventory.Addon{Name: "north", Chart: dir, Values: tt.values}, tt.want, tt.hint)
		})
	}
	checkRefused(t, &inventory.Addon{Name: "north", Chart: "testdata/none.tgz"}, "no such file", "helm pull")
	checkRefused(t, &inventory.Addon{Name: "north", Chart: "chart.go"}, "chart.go", "helm pull")
	checkRefused(t, &inventory.Addon{Name: "north", Chart: "testdata/shop", ValuesFiles: []string{"none.yaml"}}, "none.yaml", "")
}

func checkRefused(t *testing.T, a *inventory.Addon, want, hint string) {
	t.Helper()
	a.Block = hcl.Range{Filename: "lab.hcl", Start: hcl.Pos{Line: 7}}
	_, err := Render(a, a.Chart, kubernetes)
	diag, ok := errors.AsType[*hcl.Diagnostic](err)
	if !ok || !strings.Contains(diag.Detail, want) || !strings.Contains(inventory.Hint(diag), hint) || diag.Subject.Start.Line != 7 {
		t.Errorf("%v: want %q and %q", err, want, hint)
	}
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Rendering opens no connection, even if the chart tries to.
func TestRenderIsOffline(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("request for %s", r.URL) }))
	defer server.Close()
	a := &inventory.Addon{Name: "north", Chart: t.TempDir()}
	if err := os.Mkdir(filepath.Join(a.Chart, "templates"), 0o700); err != nil {
		t.Fatal(err)
	}
	template := func(text string) {
		write(t, filepath.Join(a.Chart, "templates/a.yaml"), "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  x: "+text)
	}
	write(t, filepath.Join(a.Chart, "Chart.yaml"), "apiVersion: v2\nname: shop\nversion: 1.0.0\n")
	write(t, filepath.Join(a.Chart, "values.schema.json"), `{"properties": {"global": {"$ref": "`+server.URL+`/schema.json"}}}`)
	for text, want := range map[string]string{
		`"{{ getHostByName "localhost" }}"`: `"x":""`,
		`"{{ .Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget" }} {{ .Capabilities.APIVersions.Has "policy/v1beta1" }}"`: `"x":"true false"`,
		`{{ if .Capabilities.APIVersions.Has "monitor.example/v1" }}found{{ else }}{{ fail "install it first" }}{{ end }}`:           `"x":"found"`,
		`{{ randAlpha 3 | len }}-letters`: `"x":"3-letters"`,
	} {
		template(text)
		if _, objects := rendered(t, a); !strings.Contains(objects["ConfigMap a"], want) {
			t.Errorf("%s: %s", text, objects["ConfigMap a"])
		}
	}
	template(`{{ (lookup "v1" "Namespace" "" "default").metadata.uid }}`)
	_, err := Render(a, a.Chart, kubernetes)
	if diag, ok := errors.AsType[*hcl.Diagnostic](err); !ok || diag.Severity != hcl.DiagWarning {
		t.Errorf("a chart that needs the cluster: %v", err)
	}
}
