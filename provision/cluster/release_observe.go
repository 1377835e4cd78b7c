package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

// Release is an observed Helm release. It holds the facts that kinstall's plan is computed from,
// and the prepared Helm operation that ApplyRelease or UninstallRelease executes.
type Release struct {
	fact.Release
	Live      map[string]fact.LiveObject // the live state of each object listed in Removed
	Workloads map[string]fact.Workload

	namespace, name string
	plan            *helm.Plan
	secrets         redact.Set
}

// Redact hides the release's credentials in a text, such as a line of a pod's log.
func (r *Release) Redact(text string) string { return r.secrets.Text(text) }

// APIVersions returns the cluster's API versions, for ObserveRelease.
func (c *Client) APIVersions(ctx context.Context) ([]string, error) { return c.helm.APIVersions(ctx) }

func newRelease(chart *helm.Chart) *Release {
	return &Release{Release: fact.Release{Chart: chart.Title, Groups: chart.Groups()}, namespace: chart.Namespace, name: chart.Name}
}

// PreviewRelease renders a chart without contacting the cluster. It is used when the Kubernetes API
// is unavailable.
func PreviewRelease(chart *helm.Chart) *Release {
	r := newRelease(chart)
	p, err := chart.Preview()
	if err != nil {
		if !errors.Is(err, helm.ErrNeedsCluster) {
			r.Invalid = err.Error()
			return r
		}
		p = &helm.Plan{}
		p.Preview, p.Action = true, fact.Install
		p.CRDs, _ = chart.CRDs() // can't fail, because chart.Preview has already read the CRDs
	}
	r.ReleaseOperation, r.Groups = p.ReleaseOperation, chart.Groups(slices.Concat(p.Objects, p.HookObjects)...)
	scoped := clusterScopedKinds(p)
	for _, o := range p.CRDs {
		r.CRDs = append(r.CRDs, describe(r.locate(o.Unstructured, scoped), o, nil))
	}
	for _, o := range p.Objects {
		r.Objects = append(r.Objects, describe(r.locate(o.Stable(), scoped), o, p.Credentials))
	}
	for _, o := range p.HookObjects {
		r.HookObjects = append(r.HookObjects, r.locate(o.Stable(), scoped).ID().Name())
	}
	return r
}

// clusterScopedKinds returns a function that reports whether an object is cluster-scoped. The
// function recognizes built-in kinds and the kinds of the chart's CRDs.
func clusterScopedKinds(p *helm.Plan) func(*unstructured.Unstructured) bool {
	defined := map[string]bool{}
	for _, o := range slices.Concat(p.CRDs, p.Objects) {
		if scope, _, _ := unstructured.NestedString(o.Object, "spec", "scope"); scope == "Cluster" && o.GetKind() == "CustomResourceDefinition" {
			group, _, _ := unstructured.NestedString(o.Object, "spec", "group")
			kind, _, _ := unstructured.NestedString(o.Object, "spec", "names", "kind")
			defined[group+"/"+kind] = true
		}
	}
	return func(o *unstructured.Unstructured) bool {
		kind := o.GroupVersionKind()
		return defined[kind.Group+"/"+kind.Kind] || resource.ClusterScoped(kind.Group, kind.Kind)
	}
}

// locate returns the API version, kind, namespace and name of an object in the release. A
// namespaced object that sets no namespace gets the release's namespace. If that is "default", the
// namespace stays empty, because kinstall's step IDs omit the default namespace.
func (r *Release) locate(o *unstructured.Unstructured, clusterScoped func(*unstructured.Unstructured) bool) resource.Object {
	located := identify(o)
	if located.Namespace == "" && r.namespace != "default" && !clusterScoped(o) {
		located.Namespace = r.namespace
	}
	return located
}

// inNamespace returns a copy of an object in the given namespace. If the namespace argument is "",
// the copy keeps the original namespace. Only the metadata is cloned; other fields are shared with
// the original.
func inNamespace(o *unstructured.Unstructured, namespace string) *unstructured.Unstructured {
	object := maps.Clone(o.Object)
	if metadata, ok := object["metadata"].(map[string]any); ok {
		object["metadata"] = maps.Clone(metadata)
	}
	copied := &unstructured.Unstructured{Object: object}
	if namespace != "" {
		copied.SetNamespace(namespace)
	}
	return copied
}

func encode(object map[string]any) []byte {
	text, err := json.Marshal(object)
	if err != nil {
		panic(err) // unreachable: the value was decoded from JSON, so it can be encoded
	}
	return text
}

// describe returns the manifest and the redacted YAML of an object to apply.
func describe(at resource.Object, o helm.Object, hide redact.Set) fact.ReleaseObject {
	return fact.ReleaseObject{
		APIVersion: at.APIVersion, Kind: at.Kind, Namespace: at.Namespace, Name: at.Name,
		Manifest: encode(inNamespace(o.Unstructured, at.Namespace).Object),
		YAML:     toYAML(hide.Object(inNamespace(o.Stable(), at.Namespace).Object)),
	}
}

// stableHooks returns hooks without their generated values. A hook of several events is listed once.
func stableHooks(hooks []helm.Object) (objects []any) {
	for i, o := range hooks {
		if !slices.Contains(hooks[:i], o) {
			objects = append(objects, o.Stable().Object)
		}
	}
	return objects
}

// ObserveRelease compares a chart with its installed release and with the live objects. It changes
// nothing. It returns an error only if the Kubernetes API is unavailable. Other errors are stored
// in the returned Release.
func (c *Client) ObserveRelease(ctx context.Context, chart *helm.Chart, apiVersions []string, verified string) (*Release, error) {
	p, err := c.helm.Plan(ctx, chart, apiVersions, verified)
	if err != nil {
		if ctx.Err() != nil || errors.Is(err, ErrNoAPI) {
			return nil, err
		}
		r := PreviewRelease(chart)
		if r.Failed, r.Preview = err.Error(), false; p != nil {
			r.ReleaseOperation = p.ReleaseOperation
		}
		return r, nil
	}
	r := newRelease(chart)
	r.ReleaseOperation, r.Workloads, r.secrets = p.ReleaseOperation, map[string]fact.Workload{}, p.Credentials
	if p.Action != "" {
		r.HooksBefore, r.HooksAfter = p.Credentials.ManifestChange(stableHooks(p.StoredHooks), stableHooks(p.HooksToRun))
		r.plan = p // keep the large Helm plan only if apply will need it
		r.Groups = chart.Groups(slices.Concat(p.Objects, p.HookObjects)...)
	}
	scoped := c.scopes(ctx, p)
	r.CRDs, r.Objects = make([]fact.ReleaseObject, len(p.CRDs)), make([]fact.ReleaseObject, len(p.Objects))
	workloads := make([]*fact.Workload, len(p.Objects))
	group, groupCtx := panics.WithContext(ctx)
	group.SetLimit(parallelObjects)
	for i, o := range p.CRDs {
		group.Go(func() (err error) {
			r.CRDs[i], err = c.observeCRD(groupCtx, r.locate(o.Unstructured, scoped), o, chart.Ignored(o.Unstructured))
			return err
		})
	}
	for i, o := range p.Objects {
		group.Go(func() (err error) {
			at := r.locate(o.Stable(), scoped)
			if r.Objects[i], err = c.observeReleaseObject(groupCtx, at, o, p, chart.Ignored(o.Unstructured)); err != nil || !at.Workload() || !r.Objects[i].Found.Exists {
				return err
			}
			found, err := c.Workload(groupCtx, at.ID().Name())
			found.Trouble, workloads[i] = p.Credentials.Text(found.Trouble), &found
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, fmt.Errorf("observe release %s: %w", chart.Name, err)
	}
	for i, found := range workloads {
		if found != nil {
			r.Workloads[r.locate(p.Objects[i].Stable(), scoped).ID().Name()] = *found
		}
	}
	for _, o := range p.HookObjects {
		r.HookObjects = append(r.HookObjects, r.locate(o.Stable(), scoped).ID().Name())
	}
	if r.Replaced, err = c.replacedByHooks(ctx, r, p); err != nil {
		r.Failed = err.Error()
	}
	return r, c.observeRemoved(ctx, r, p)
}

// The method scopes returns a function that reports whether an object is cluster-scoped. The
// function queries the API server. If the server does not know the object's kind, the function
// falls back to clusterScopedKinds.
func (c *Client) scopes(ctx context.Context, p *helm.Plan) func(*unstructured.Unstructured) bool {
	offline := clusterScopedKinds(p)
	return func(o *unstructured.Unstructured) bool {
		if _, namespaced, err := c.kinds.find(ctx, o.GroupVersionKind()); err == nil {
			return !namespaced
		}
		return offline(o)
	}
}

func changes(found fact.Object) bool {
	return !found.Exists || len(found.Differences) > 0 || found.Refused+found.Failed != ""
}

func (c *Client) observeCRD(ctx context.Context, at resource.Object, o helm.Object, ignore [][]string) (fact.ReleaseObject, error) {
	want := inNamespace(o.Unstructured, at.Namespace)
	found, err := c.check(ctx, objectCheck{want: want, manager: FieldManager, ignore: ignore, applied: func(live *unstructured.Unstructured) bool {
		return live.GetAnnotations()[resource.AppliedAnnotation] == resource.SHA256(encode(want.Object))
	}})
	result := fact.ReleaseObject{APIVersion: at.APIVersion, Kind: at.Kind, Namespace: at.Namespace, Name: at.Name}
	if changes(found) {
		result = describe(at, o, nil)
	}
	result.Found = &found
	return result, err
}

func (c *Client) observeReleaseObject(ctx context.Context, at resource.Object, o helm.Object, p *helm.Plan, ignore [][]string) (fact.ReleaseObject, error) {
	check := objectCheck{want: inNamespace(o.Unstructured, at.Namespace), manager: helm.FieldManager, hide: p.Credentials, ignore: ignore}
	check.applied = func(*unstructured.Unstructured) bool { return p.Action == "" }
	if p.Action == "" {
		check.adjust = func(live *unstructured.Unstructured) { check.want.Object = acceptInjected(check.want, live) }
	} else {
		check.takenFrom = FieldManager
		check.finish = func(planned *unstructured.Unstructured, again func(*unstructured.Unstructured) (*unstructured.Unstructured, error)) error {
			if o.Second != nil {
				second, err := again(inNamespace(o.Second, at.Namespace))
				if err != nil {
					return err
				}
				planned.Object = helm.MarkGenerated(planned, second).Object
			}
			if i := slices.IndexFunc(p.Stored, func(old helm.Object) bool { return helm.SameName(old.Unstructured, o.Unstructured) }); i >= 0 && p.ClientSide {
				dropRemovedFields(planned.Object, p.Stored[i].Object, o.Object)
			}
			return nil
		}
	}
	found, err := c.check(ctx, check)
	if _, selfDeleting, _ := unstructured.NestedFieldNoCopy(o.Object, "spec", "ttlSecondsAfterFinished"); selfDeleting && at.Kind == "Job" && p.Action == "" && !found.Exists {
		found = fact.Object{Exists: true} // the finished Job deleted itself; only the next upgrade recreates it
	}
	result := fact.ReleaseObject{APIVersion: at.APIVersion, Kind: at.Kind, Namespace: at.Namespace, Name: at.Name}
	if changes(found) {
		result = describe(at, helm.Object{Unstructured: check.want, Second: inNamespaceOrNil(o.Second, at.Namespace)}, p.Credentials)
	}
	result.Found, result.Regenerated = &found, at.Kind == "Secret" && found.Exists && strings.Contains(found.Planned, redact.Generated)
	return result, err
}

func inNamespaceOrNil(o *unstructured.Unstructured, namespace string) *unstructured.Unstructured {
	if o == nil {
		return nil
	}
	return inNamespace(o, namespace)
}

// acceptInjected returns the wanted object, with the live values copied into the fields that a
// controller fills in: an empty caBundle, and the rules of an aggregated ClusterRole. Otherwise
// these fields would count as drift, and every apply would clear them and break webhooks.
func acceptInjected(want, live *unstructured.Unstructured) map[string]any {
	var accept func(want, live any) any
	accept = func(want, live any) any {
		switch want := want.(type) {
		case map[string]any:
			result, fields := maps.Clone(want), map[string]any{}
			if found, ok := live.(map[string]any); ok {
				fields = found
			}
			for key, value := range want {
				empty := value == nil || value == "" || value == "Cg==" // "Cg==" is a newline in base64
				switch {
				case fields[key] == nil, key == "versions": // skip a CRD's schemas, which are large and have no injected fields
				case key == "caBundle" && empty, key == "rules" && want["aggregationRule"] != nil:
					result[key] = fields[key]
				default:
					result[key] = accept(value, fields[key])
				}
			}
			return result
		case []any:
			elements, _ := live.([]any)
			result := slices.Clone(want)
			for i := range min(len(want), len(elements)) {
				result[i] = accept(want[i], elements[i])
			}
			return result
		}
		return want
	}
	result, _ := accept(want.Object, live.Object).(map[string]any)
	return result
}

// dropRemovedFields corrects the result of a dry run for a release that Helm 3 installed. It
// deletes the fields that are in the old manifest but not in the new manifest. The dry run keeps
// these fields, because their ownership is converted to server-side apply only during the real
// upgrade.
func dropRemovedFields(planned, old, wanted map[string]any) {
	named := func(list any, name any) map[string]any {
		elements, _ := list.([]any)
		for _, element := range elements {
			if fields, ok := element.(map[string]any); ok && name != nil && fields["name"] == name {
				return fields
			}
		}
		return nil
	}
	for key, before := range old {
		if key == "stringData" && old["kind"] == "Secret" {
			continue // the API server has merged stringData into data
		}
		switch found := planned[key].(type) {
		case map[string]any:
			oldFields, _ := before.(map[string]any)
			wantedFields, _ := wanted[key].(map[string]any)
			if dropRemovedFields(found, oldFields, wantedFields); len(found) > 0 {
				continue
			}
		case []any:
			planned[key] = slices.DeleteFunc(found, func(element any) bool {
				fields, _ := element.(map[string]any)
				was, is := named(before, fields["name"]), named(wanted[key], fields["name"])
				if was != nil && is != nil {
					dropRemovedFields(fields, was, is)
				}
				return was != nil && is == nil
			})
		}
		if _, stays := wanted[key]; !stays && key != "namespace" {
			delete(planned, key)
		}
	}
}

// observeRemoved finds the objects that the operation removes from a release: the objects that an
// earlier revision of the release contains and the new revision does not.
func (c *Client) observeRemoved(ctx context.Context, r *Release, p *helm.Plan) error {
	scoped, seen := c.scopes(ctx, p), map[string]bool{}
	for _, o := range r.Objects {
		seen[resource.ObjectOf(o).ID().Name()] = true
	}
	r.Live = map[string]fact.LiveObject{}
	for _, o := range p.Stored {
		id := r.locate(o.Unstructured, scoped).ID()
		if seen[id.Name()] || o.GetName() == "" {
			continue
		}
		seen[id.Name()] = true
		_, live, err := c.resolve(ctx, id)
		if err != nil {
			r.Failed = cmp.Or(r.Failed, fmt.Sprintf("%s %s: %v", o.GetKind(), o.GetName(), err))
			continue
		}
		found := withContent(live, p.Credentials)
		found.Keep = found.Keep || p.Action == fact.Uninstall && identityOf(o.Unstructured).Keep
		if live != nil && helm.ReleaseOf(live) != "" && helm.ReleaseOf(live) != r.namespace+"/"+r.name {
			r.Moved = true
			continue
		}
		r.Removed, r.Live[id.Name()] = append(r.Removed, id.Name()), found
	}
	return ctx.Err()
}

// ObserveUninstall observes a release that was removed from the inventory, and prepares its
// uninstallation. Like ObserveRelease, it changes nothing.
func (c *Client) ObserveUninstall(ctx context.Context, namespace, name string) (*Release, error) {
	r := &Release{namespace: namespace, name: name}
	p, err := c.helm.PlanUninstall(ctx, namespace, name)
	if err != nil {
		r.Failed = err.Error()
		return r, ctx.Err()
	}
	r.ReleaseOperation, r.plan, r.secrets = p.ReleaseOperation, p, p.Credentials
	return r, c.observeRemoved(ctx, r, p)
}
