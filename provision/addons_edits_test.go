package provision

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// The variable spellings lists different ways to write the manifest of the same Kubernetes object.
// The map's key is "KIND/NAME". In each manifest, the test replaces VALUE with a label.
var spellings = map[string][]string{
	"ConfigMap/edited": {
		"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: edited, labels: {VALUE}}",
		"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: edited, namespace: default, labels: {VALUE}}",
	},
	"HorizontalPodAutoscaler/edited": {
		"apiVersion: autoscaling/v1\nkind: HorizontalPodAutoscaler\nmetadata: {name: edited, labels: {VALUE}}\nspec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: none}}",
		"apiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {name: edited, namespace: default, labels: {VALUE}}\nspec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: none}}",
	},
	"ClusterRole/edited": {
		"apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: edited, labels: {VALUE}}",
		"apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: edited, namespace: anywhere, labels: {VALUE}}",
	},
	"Widget/edited": {
		"apiVersion: widget.example/v1\nkind: Widget\nmetadata: {name: edited, labels: {VALUE}}",
		"apiVersion: widget.example/v1\nkind: Widget\nmetadata: {name: edited, namespace: default, labels: {VALUE}}",
	},
}

// randomEdits edits the add-ons at random and applies after each edit. An edit may change how an
// object's manifest is written, or move the object to another file, add-on or chart. After each
// apply, exactly the desired objects must exist. An object that is desired both before and after an
// edit must keep its UID, which shows that it was not recreated.
func randomEdits(t *testing.T, w *addonWorld) {
	for name, value := range map[string]string{"rapid.seed": "1", "rapid.checks": "4", "rapid.shrinktime": "1ms", "rapid.nofailfile": "true"} {
		if given := flag.Lookup(name); given.Value.String() == given.DefValue {
			must[bool](t)(true, given.Value.Set(value))
		}
	}
	w.put(t, "crd.yaml", crd("Widget", "Cluster"))
	w.kubectl(t, "apply -f crd.yaml")
	w.kubectl(t, "wait --for=condition=established -f crd.yaml")
	known := map[string]string{} // the objects' UIDs
	rapid.Check(t, func(t *rapid.T) {
		for range 5 {
			files, wanted := map[string]string{}, map[string]string{}
			for _, object := range slices.Sorted(maps.Keys(spellings)) {
				file := rapid.SampledFrom([]string{"", "a.yaml", "a2.yaml", "b.yaml", "a/templates/all.yaml", "b/templates/all.yaml", "c/templates/all.yaml"}).Draw(t, object)
				if file != "" {
					wanted[object] = rapid.SampledFrom([]string{"one", "two"}).Draw(t, "label")
					files[file] += "---\n" + strings.Replace(rapid.SampledFrom(spellings[object]).Draw(t, "spelling"), "VALUE", "edit/"+wanted[object]+": x", 1) + "\n"
				}
			}
			var blocks []string
			for _, name := range []string{"a", "b", "c"} {
				var attributes, manifests []string
				if template := files[name+"/templates/all.yaml"]; template != "" {
					w.chart(t, name, template)
					attributes = append(attributes, fmt.Sprintf("chart = %q", name))
				}
				for _, file := range []string{name + ".yaml", name + "2.yaml"} {
					if files[file] != "" {
						w.put(t, file, files[file])
						manifests = append(manifests, fmt.Sprintf("%q", file))
					}
				}
				if len(manifests) > 0 {
					attributes = append(attributes, "manifests = ["+strings.Join(manifests, ", ")+"]")
				}
				if len(attributes) > 0 {
					blocks = append(blocks, fmt.Sprintf("addon %q {\n%s\n}\n", name, strings.Join(attributes, "\n")))
				}
			}
			d := w.apply(t, blocks...)

			found, labels := map[string]string{}, map[string]string{}
			for line := range strings.Lines(w.kubectl(t, "get configmaps,hpa,clusterroles,widgets --field-selector metadata.name=edited -o",
				`jsonpath={range .items[*]}{.kind}/edited {.metadata.uid} {.metadata.labels}{"\n"}{end}`)) {
				fields := strings.Fields(line)
				found[fields[0]], labels[fields[0]] = fields[1], ""
				for _, label := range []string{"one", "two"} {
					if strings.Contains(line, "edit/"+label) {
						labels[fields[0]] += label
					}
				}
				if uid := known[fields[0]]; uid != "" && uid != fields[1] {
					t.Fatalf("%s was recreated:\n%s", fields[0], text(d))
				}
			}
			if known = found; !maps.Equal(wanted, labels) {
				t.Fatalf("objects and labels (-want +got):\n%s\n%s", cmp.Diff(wanted, labels), text(d))
			}
		}
	})
}
