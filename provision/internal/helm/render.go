package helm

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"text/template"
	"time"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/kube/fake"
	status "helm.sh/helm/v4/pkg/release/common"
	release "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage"
	"helm.sh/helm/v4/pkg/storage/driver"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/kinstall/kinstall/internal/redact"
)

// A rendering is the output of a chart in Helm's dry run.
type rendering struct {
	revision *release.Release
	objects  []Object
	hooks    []hook
}

// renderer renders a chart with Helm's dry run, which changes nothing.
type renderer struct {
	*Chart
	apiVersions []string
	revision    int                     // 1 for an installation; any other value for an upgrade
	cluster     action.RESTClientGetter // for Helm's lookup function; nil if there is no cluster
	functions   template.FuncMap
}

func (c *Chart) configuration(apiVersions []string) (*action.Configuration, error) {
	version, err := common.ParseKubeVersion("v" + c.kubernetes)
	if err != nil {
		return nil, err
	}
	config := action.NewConfiguration(action.ConfigurationSetLogger(slog.DiscardHandler))
	config.Capabilities = common.DefaultCapabilities.Copy()
	config.Capabilities.KubeVersion, config.Capabilities.APIVersions = *version, apiVersions
	return config, nil
}

func (r renderer) once() (*rendering, error) {
	config, err := r.configuration(r.apiVersions)
	if err != nil {
		return nil, err
	}
	// Use a fake client, because Helm's real client would reject custom resources whose CRDs are
	// not installed yet.
	config.KubeClient = &fake.PrintingKubeClient{Out: io.Discard}
	config.RESTClientGetter, config.CustomTemplateFuncs = r.cluster, r.functions
	memory := driver.NewMemory()
	memory.SetNamespace(r.Namespace)
	config.Releases = storage.Init(memory)
	if r.revision > 1 {
		previous := &release.Release{Name: r.Name, Namespace: r.Namespace, Version: r.revision - 1, Info: &release.Info{Status: status.StatusDeployed}}
		if err := config.Releases.Create(previous); err != nil {
			return nil, err
		}
	}
	result := &rendering{}
	if result.revision, err = r.run(config, options{upgrade: r.revision > 1, dryRun: action.DryRunServer}); err != nil {
		return nil, err
	}
	if result.objects, err = objectsOf(result.revision); err != nil {
		return nil, err
	}
	if result.hooks, err = hooksOf(result.revision); err != nil {
		return nil, err
	}
	return result, r.refuseCiphertext(slices.Concat(result.objects, hookObjects(result.hooks)))
}

// twice renders the chart two times and compares the results. This finds the generated
// values, such as passwords, certificates and timestamps.
func (r renderer) twice() (*rendering, error) {
	first, err := r.once()
	if err != nil {
		return nil, err
	}
	second, err := r.later().once()
	if err != nil {
		return nil, err
	}
	if len(first.objects) != len(second.objects) || len(first.hooks) != len(second.hooks) {
		return nil, errors.New("it renders a different number of objects each time")
	}
	pair := func(a *Object, b Object) {
		if !reflect.DeepEqual(a.Object, b.Object) {
			a.Second = b.Unstructured
		}
	}
	for i := range first.objects {
		pair(&first.objects[i], second.objects[i])
	}
	for i := range first.hooks {
		pair(&first.hooks[i].Object, second.hooks[i].Object)
	}
	return first, nil
}

// later returns a copy of the renderer whose template function "now" returns a future
// time. Every field of that time, from the year to the zone, is shifted. A value that depends on
// the time therefore differs between the two renderers.
func (r renderer) later() renderer {
	functions := template.FuncMap{"now": func() time.Time {
		then := time.Now().AddDate(1, 1, 1).Add(time.Hour + time.Minute + 30*time.Second)
		_, offset := then.Zone()
		return then.In(time.FixedZone("LATER", offset+60))
	}}
	maps.Copy(functions, r.functions)
	r.functions = functions
	return r
}

// differsFrom renders the chart and compares the result with the objects and hooks of a stored
// revision. It returns the kind and name of the first object that differs, or "" if none does.
//
// The comparison ignores generated values, and values that depend on Helm's lookup function. Such
// values can differ although nothing has changed. For example, a chart that looks up its own Secret
// renders one checksum before the Secret exists and another checksum afterwards.
func (r renderer) differsFrom(stored []Object) (string, error) {
	online, err := r.once()
	if err != nil {
		return "", err
	}
	expected := slices.Concat(online.objects, hookObjects(online.hooks))
	if firstDifference(expected, stored) == "" {
		return "", nil
	}
	without := r.later()
	without.cluster = nil
	offline, err := without.once()
	if err != nil { // some charts fail to render an upgrade if lookup does not find their Secret
		if offline, err = r.later().once(); err != nil {
			return "", err
		}
	}
	others := slices.Concat(offline.objects, hookObjects(offline.hooks))
	var both []Object
	for _, o := range expected {
		i := slices.IndexFunc(others, o.sameName)
		if i < 0 { // the object's name is generated, or lookup decides whether the object exists
			others = append(others, o)
			continue
		}
		both, others = append(both, Object{o.Unstructured, others[i].Unstructured}), slices.Delete(others, i, i+1)
	}
	return firstDifference(both, slices.DeleteFunc(slices.Clone(stored), func(s Object) bool {
		return !slices.ContainsFunc(both, s.sameName) && slices.ContainsFunc(others, func(o Object) bool { return o.GetKind() == s.GetKind() })
	})), nil
}

// ErrNeedsCluster means that a chart called Helm's lookup function and then failed to render
// without a cluster. The same chart may render correctly with a cluster.
var ErrNeedsCluster = errors.New("it reads objects from the cluster")

// Preview renders a chart offline, without a cluster. It assumes that the built-in Kubernetes APIs
// and the chart's own CRDs exist. If rendering fails, Preview tries again and also assumes every
// API that the chart mentions, because another add-on may install that API. The error is an
// *InputError, or it wraps ErrNeedsCluster.
func (c *Chart) Preview() (*Plan, error) { return c.preview(1) }

// PreviewUpgrade is like Preview, for the first upgrade of a release.
func (c *Chart) PreviewUpgrade() (*Plan, error) { return c.preview(2) }

func (c *Chart) preview(revision int) (*Plan, error) {
	crds, err := c.CRDs()
	if err != nil {
		return nil, err
	}
	lookedUp := false
	r := renderer{Chart: c, revision: revision, apiVersions: slices.Concat(builtinVersions(), DefinedVersions(crds)), functions: template.FuncMap{
		"lookup": func(_, _, _, _ string) map[string]any {
			lookedUp = true
			return map[string]any{}
		},
	}}
	found, err := r.twice()
	if err != nil {
		r.apiVersions = append(r.apiVersions, c.apiVersions...)
		found, err = r.twice()
	}
	switch err := c.credentials().Error(err); {
	case err != nil && lookedUp && strings.Contains(err.Error(), "execut"): // "execut" matches template execution errors, but not syntax errors
		return nil, fmt.Errorf("%w, and fails without them: %w", ErrNeedsCluster, err)
	case err != nil:
		return nil, &InputError{err, valuesRemedy}
	}
	p := &Plan{chart: c, CRDs: crds, Credentials: redact.Set{}}
	p.Preview, p.LookedUp, p.previewed = true, lookedUp, found.hooks
	p.propose(found, revision > 1)
	return p, nil
}

// AddLaterHooks adds the hooks of an upgrade and an uninstallation to a preview.
func (p *Plan) AddLaterHooks() {
	p.runHooks(p.previewed, release.HookPreUpgrade, release.HookPostUpgrade, release.HookPreDelete, release.HookPostDelete)
}

// builtinVersions returns the stable APIs of Kubernetes, as GROUP/VERSION and GROUP/VERSION/KIND.
func builtinVersions() []string {
	versions := []string{"apiregistration.k8s.io/v1", "apiregistration.k8s.io/v1/APIService"}
	for kind := range scheme.Scheme.AllKnownTypes() { // includes apiextensions.k8s.io, which Helm registers in the scheme
		if strings.Trim(kind.Version, "0123456789") == "v" {
			versions = append(versions, kind.GroupVersion().String(), kind.GroupVersion().String()+"/"+kind.Kind)
		}
	}
	slices.Sort(versions)
	return slices.Compact(versions)
}
