package cluster

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

// RenderOffline renders a chart for a comparison with another revision. If the chart needs the
// cluster, the result is a preview without objects.
func RenderOffline(chart *helm.Chart) plan.OfflineChart {
	installation := renderOffline(chart, chart.Preview)
	installation.Upgrade = sync.OnceValue(func() plan.OfflineChart { return renderOffline(chart, chart.PreviewUpgrade) })
	return installation
}

func renderOffline(chart *helm.Chart, preview func() (*helm.Plan, error)) plan.OfflineChart {
	r := newRelease(chart)
	result := plan.OfflineChart{Release: r.Release, Digest: chart.Digest, Values: chart.ValuesDigest}
	p, err := preview()
	if err != nil {
		if result.Preview = true; !errors.Is(err, helm.ErrNeedsCluster) {
			result.Invalid = err.Error()
		}
		return result
	}
	if result.HooksToRun, result.Credentials = stableHooks(p.HooksToRun), p.Credentials; p.Action == fact.Install {
		_, result.HooksAfter = p.Credentials.ManifestChange(nil, result.HooksToRun)
		p.AddLaterHooks()
	}
	result.Hooks, result.Groups = p.Hooks, chart.Groups(slices.Concat(p.Objects, p.HookObjects)...)
	for _, o := range p.HookObjects {
		if hook := o.Stable().DeepCopy(); !strings.Contains(hook.GetAnnotations()["helm.sh/hook"], "upgrade") {
			hook.SetLabels(nil)
			unstructured.RemoveNestedField(hook.Object, "spec", "template", "metadata", "labels")
			result.IdleHooks = append(result.IdleHooks, hook.Object)
		}
	}
	scoped := clusterScopedKinds(p)
	stable := func(objects []helm.Object) (all []fact.ReleaseObject) {
		for _, o := range objects {
			described := describe(r.locate(o.Stable(), scoped), helm.Object{Unstructured: o.Stable()}, p.Credentials)
			described.Regenerated = o.Second != nil && !p.LookedUp
			all = append(all, described)
		}
		return all
	}
	result.CRDs, result.Objects = stable(p.CRDs), stable(p.Objects)
	for _, o := range stable(p.HookObjects) {
		result.HookObjects = append(result.HookObjects, resource.ObjectOf(o).ID().Name())
	}
	return result
}
