// Package chart turns Helm charts into manifests as `helm template` does: on this machine,
// without asking a cluster.
package chart

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"text/template"
	"time"

	"github.com/hashicorp/hcl/v2"
	"helm.sh/helm/v4/pkg/chart/common"
	valuesutil "helm.sh/helm/v4/pkg/chart/common/util"
	helm "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
	release "helm.sh/helm/v4/pkg/release/v1"
	releaseutil "helm.sh/helm/v4/pkg/release/v1/util"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Render returns the objects of an add-on's chart, which lies at a path, for a version of
// Kubernetes: each as a line of JSON, in the order in which Helm applies them, and last the
// release's record. Its errors are *hcl.Diagnostic.
func Render(a *inventory.Addon, from, kubernetes string) ([]byte, error) {
	now := time.Now()
	objects, hint, err := render(a, from, kubernetes, now)
	if err != nil {
		return nil, refuse(a, hint, err)
	}
	// What is random, or has the time in it, would be a change in every plan.
	again, hint, err := render(a, from, kubernetes, now.AddDate(1, 1, 1).Add(time.Hour+time.Minute+time.Second))
	if err != nil {
		return nil, refuse(a, hint, err)
	}
	var manifest bytes.Buffer
	for i, o := range objects {
		if i >= len(again) || !reflect.DeepEqual(o, again[i]) {
			return nil, refuse(a, "Set the value that it is made from. Or write the objects into a file once, and name that in manifests: helm template "+a.Name+" CHART >FILE.",
				fmt.Errorf("%s %s has other content each time, like a random password", o.GetKind(), o.GetName()))
		}
		text, err := o.MarshalJSON() // ends with a newline
		if err != nil {
			return nil, refuse(a, "", err)
		}
		manifest.WriteString("---\n")
		manifest.Write(text)
	}
	return manifest.Bytes(), nil
}

func refuse(a *inventory.Addon, hint string, cause error) error {
	return &hcl.Diagnostic{
		Severity: hcl.DiagError,
		Summary:  "Chart not usable",
		Detail:   fmt.Sprintf("%s, the chart of the add-on %q: %s.", a.Chart, a.Name, strings.TrimRight(cause.Error(), ".\n")),
		Subject:  &a.Block,
		Extra:    &inventory.Advice{Hint: hint},
	}
}

// render returns the objects; or what is wrong, and what to do about it.
func render(a *inventory.Addon, from, kubernetes string, now time.Time) (objects []*unstructured.Unstructured, hint string, err error) {
	chart, err := load(from)
	if err != nil {
		return nil, "Name the .tgz that `helm pull` downloads, or a chart's folder. It may have 100 MiB unpacked, and 5 MiB a file.", err
	}
	for _, d := range chart.Metadata.Dependencies {
		if !slices.ContainsFunc(chart.Dependencies(), func(c *helm.Chart) bool { return c.Name() == d.Name }) {
			return nil, "`helm dependency build` in the chart's folder brings it.", fmt.Errorf("it needs the chart %s, which is not in its folder charts", d.Name)
		}
	}
	if wanted := chart.Metadata.KubeVersion; wanted != "" && !chartutil.IsCompatibleRange(wanted, "v"+kubernetes) {
		return nil, "Take another version of the chart.", fmt.Errorf("it is for Kubernetes %s, and the cluster has %s", wanted, kubernetes)
	}
	version, err := common.ParseKubeVersion(kubernetes)
	if err != nil {
		return nil, "", err
	}
	capabilities := common.DefaultCapabilities.Copy()
	capabilities.KubeVersion = *version

	hint = "Correct values or values_files; `helm show values CHART` lists what there is."
	values, err := valuesOf(a)
	if err != nil {
		return nil, hint, err
	}
	recorded, err := record(a, chart, values)
	if err != nil {
		return nil, hint, err
	}
	if err := chartutil.ProcessDependencies(chart, values); err != nil {
		return nil, hint, err
	}
	options := common.ReleaseOptions{Name: a.Name, Namespace: cmp.Or(a.Namespace, "default"), Revision: 1, IsInstall: true}
	top, err := valuesutil.ToRenderValues(chart, values, options, capabilities)
	if err != nil {
		return nil, hint, err
	}
	e := engine.Engine{CustomTemplateFuncs: template.FuncMap{"now": func() time.Time { return now }}}
	files, err := e.Render(chart, top)
	if err != nil {
		return nil, hint, err
	}
	maps.DeleteFunc(files, func(name, _ string) bool { return path.Base(name) == "NOTES.txt" })
	for _, definition := range chart.CRDObjects() {
		files[definition.Filename] = string(definition.File.Data)
	}
	objects, err = inOrder(files)
	return append(objects, recorded), hint, err
}

func load(name string) (*helm.Chart, error) {
	info, err := os.Stat(name)
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, path.Err // who names the chart has the path
	}
	if info.IsDir() {
		if _, err := chartutil.IsChartDir(name); err != nil { // else all that is in it would be read
			return nil, err
		}
	}
	return loader.Load(name)
}

// valuesOf are an add-on's values, later files winning, and the inventory's own over all.
func valuesOf(a *inventory.Addon) (map[string]any, error) {
	own, err := yaml.Marshal(a.Values)
	if err != nil {
		return nil, err
	}
	values := map[string]any{}
	add := func(text []byte) error {
		more, err := loader.LoadValues(bytes.NewReader(text))
		values = loader.MergeMaps(values, more)
		return err
	}
	for _, file := range a.ValuesFiles {
		text, err := inventory.ReadFile(file)
		if err == nil {
			err = add(text)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return values, add(own)
}

// Hooks that run when a release is installed or upgraded, before its objects and after.
// The others would test what was installed, or clean up behind it.
var (
	before = []release.HookEvent{release.HookPreInstall, release.HookPreUpgrade}
	after  = []release.HookEvent{release.HookPostInstall, release.HookPostUpgrade}
)

// inOrder reads the objects of rendered files, hooks before and behind the others.
func inOrder(files map[string]string) ([]*unstructured.Unstructured, error) {
	hooks, manifests, err := releaseutil.SortManifests(files, nil, releaseutil.InstallOrder)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(hooks, func(a, b *release.Hook) int { return a.Weight - b.Weight })
	var objects []*unstructured.Unstructured
	for _, m := range slices.Concat(those(hooks, before), manifests, those(hooks, after)) {
		found, err := decode(m.Content)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		}
		for _, o := range found {
			if o.GetKind() == "Job" && o.GetAnnotations()[release.HookAnnotation] != "" {
				// Helm makes it anew each time, since the API refuses its changes. One that
				// removes itself would be missing in the next plan.
				unstructured.RemoveNestedField(o.Object, "spec", "ttlSecondsAfterFinished")
				o.SetName(fmt.Sprintf("%.54s-%.8s", o.GetName(), resource.SHA256([]byte(m.Content))))
			}
			// An account that hooks need is in some charts twice, as a hook, too.
			if !slices.ContainsFunc(objects, func(other *unstructured.Unstructured) bool { return same(o, other) }) {
				objects = append(objects, o)
			}
		}
	}
	return objects, nil
}

// those are the hooks that run at one of the events.
func those(hooks []*release.Hook, events []release.HookEvent) (found []releaseutil.Manifest) {
	for _, h := range hooks {
		if slices.ContainsFunc(h.Events, func(e release.HookEvent) bool { return slices.Contains(events, e) }) {
			found = append(found, releaseutil.Manifest{Name: h.Path, Content: h.Manifest})
		}
	}
	return found
}

func same(a, b *unstructured.Unstructured) bool {
	return a.GroupVersionKind() == b.GroupVersionKind() && a.GetNamespace() == b.GetNamespace() && a.GetName() == b.GetName()
}

// decode reads an object, or those of a list.
func decode(text string) ([]*unstructured.Unstructured, error) {
	data, err := yaml.YAMLToJSON([]byte(text))
	if err != nil || string(data) == "null" { // nothing but comments
		return nil, err
	}
	found, _, err := unstructured.UnstructuredJSONScheme.Decode(data, nil, nil)
	if err != nil {
		return nil, err
	}
	list, ok := found.(*unstructured.UnstructuredList)
	if !ok {
		return []*unstructured.Unstructured{found.(*unstructured.Unstructured)}, nil
	}
	var objects []*unstructured.Unstructured
	for i := range list.Items {
		objects = append(objects, &list.Items[i])
	}
	return objects, nil
}
