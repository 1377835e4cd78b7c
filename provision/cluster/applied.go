package cluster

import (
	"context"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/pager"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

// Applied is what kinstall has put into a cluster, according to the cluster itself.
type Applied struct {
	Objects  []resource.Object  // without manifests
	Releases []resource.Release // those whose last revision is kinstall's
	Foreign  []resource.ID      // the objects and releases that have another owner, and the policies of forgotten nodes
	Unread   []string           // the kinds that could not be listed
}

// Applied searches all kinds. It does not wait for a custom or aggregated API, because its pods may
// not be running.
func (c *Client) Applied(ctx context.Context) (found Applied, err error) {
	var lists []*metav1.APIResourceList
	if err := c.retry(ctx, "list the kinds", nil, func(context.Context) (err error) {
		lists, err = discovery.NewDiscoveryClient(c.kinds.client).ServerPreferredResources()
		if discovery.IsGroupDiscoveryFailedError(err) {
			return nil // an aggregated API, which has its own storage
		}
		return err
	}); err != nil {
		return found, err
	}
	releases := map[[2]string]metav1.ObjectMeta{} // the Secret of each one's last revision
	for _, list := range discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list", "delete"}}, lists) {
		version, _ := schema.ParseGroupVersion(list.GroupVersion)
		for _, r := range list.APIResources {
			read := func(ctx context.Context) error {
				return pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
					return c.metadata.Resource(version.WithResource(r.Name)).List(ctx, o)
				}).EachListItem(ctx, metav1.ListOptions{}, func(item runtime.Object) error {
					meta := item.(*metav1.PartialObjectMetadata).ObjectMeta
					if key := [2]string{meta.Namespace, meta.Labels["name"]}; r.Kind == "Secret" && revisionOf(meta) > revisionOf(releases[key]) {
						releases[key] = meta
					}
					found.add(meta, version.WithKind(r.Kind))
					return nil
				})
			}
			switch {
			case r.Kind == "Event":
			case scheme.Scheme.IsGroupRegistered(version.Group):
				if err := c.retry(ctx, "list "+r.Name, nil, read); err != nil {
					return found, err
				}
			case read(ctx) != nil:
				found.Unread = append(found.Unread, r.Kind)
			}
		}
	}
	for key, meta := range releases {
		if r := (resource.Release{Namespace: key[0], Name: key[1]}); meta.Labels[helm.RevisionLabel] != meta.Labels["version"] {
			found.Foreign = append(found.Foreign, r.ID())
		} else if meta.Labels["status"] != "uninstalled" && !slices.Contains(found.Foreign, r.ID()) {
			found.Releases = append(found.Releases, r)
		}
	}
	return found, nil
}

// revisionOf returns the revision that a Secret of Helm stores, or 0 for another Secret.
func revisionOf(meta metav1.ObjectMeta) int {
	if meta.Labels["owner"] != "helm" {
		return 0
	}
	n, _ := strconv.Atoi(meta.Labels["version"])
	return n
}

// add may add an object twice, if a list is repeated.
func (a *Applied) add(meta metav1.ObjectMeta, kind schema.GroupVersionKind) {
	live := &unstructured.Unstructured{}
	live.SetGroupVersionKind(kind)
	live.SetLabels(meta.Labels)
	live.SetAnnotations(meta.Annotations)
	live.SetManagedFields(meta.ManagedFields)
	tool := gitOpsTool(live)
	if id := resource.NewID(resource.KindRelease, helm.ReleaseOf(live)); tool != "" && id.Name() != "" && !slices.Contains(a.Foreign, id) {
		a.Foreign = append(a.Foreign, id)
	}
	switch o := (resource.Object{APIVersion: live.GetAPIVersion(), Kind: kind.Kind, Namespace: meta.Namespace, Name: meta.Name}); {
	case ForgottenNode(o) != "":
		a.Foreign = append(a.Foreign, o.ID())
	case meta.Annotations[resource.AppliedAnnotation] == "", revisionOf(meta) > 0:
	case appliedBy(live, FieldManager) && tool == "":
		a.Objects = append(a.Objects, o)
	case len(meta.OwnerReferences) == 0: // a controller copies annotations
		a.Foreign = append(a.Foreign, o.ID())
	}
}

// IsToken reports whether a Secret is a login for the API.
func IsToken(secret *unstructured.Unstructured) bool {
	return secret.Object["type"] == string(corev1.SecretTypeServiceAccountToken) || secret.Object["type"] == string(corev1.SecretTypeBootstrapToken)
}

// GrantsAccess reports whether an object is a binding or a token. A Secret that can't be read is neither.
func (c *Client) GrantsAccess(ctx context.Context, o resource.Object) bool {
	if o.Kind != "Secret" {
		return isBinding(o)
	}
	var live *unstructured.Unstructured
	_ = c.retry(ctx, "read "+o.Title(), nil, func(ctx context.Context) (err error) {
		_, live, err = c.resolve(ctx, o.ID())
		return err
	})
	return live != nil && IsToken(live)
}

func isBinding(o resource.Object) bool {
	return o.Group() == "rbac.authorization.k8s.io" && strings.HasSuffix(o.Kind, "Binding")
}

// RevokeOtherRole deletes a binding whose role differs from its manifest's, because Kubernetes
// can't change the role. It does nothing for other kinds.
func (c *Client) RevokeOtherRole(ctx context.Context, o resource.Object) error {
	if !isBinding(o) || o.IfMissing || len(o.Manifest) == 0 {
		return nil
	}
	want, err := decodeManifest(o.Manifest)
	if err != nil {
		return err
	}
	role := func(binding map[string]any) string {
		ref, _, _ := unstructured.NestedStringMap(binding, "roleRef")
		return ref["kind"] + "/" + ref["name"]
	}
	return c.retry(ctx, "replace "+o.Title(), isStartupError, func(ctx context.Context) error {
		endpoint, live, err := c.resolve(ctx, o.ID())
		if err != nil || live == nil || role(live.Object) == role(helm.KeepFields(want.Object, live.Object, o.Ignore)) {
			return err
		}
		return endpoint.Delete(ctx, live.GetName(), metav1.DeleteOptions{})
	})
}
