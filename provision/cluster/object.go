package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sort"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

// resourceFor returns a dynamic client for the objects of one Kubernetes kind in a namespace.
func (c *Client) resourceFor(ctx context.Context, kind schema.GroupVersionKind, namespace string) (dynamic.ResourceInterface, error) {
	where, namespaced, err := c.kinds.find(ctx, kind)
	if err != nil {
		return nil, err
	}
	endpoint := c.dynamic.Resource(where)
	if !namespaced {
		return endpoint, nil
	}
	if namespace == "" {
		namespace = metav1.NamespaceDefault
	}
	return endpoint.Namespace(namespace), nil
}

func decodeManifest(manifest []byte) (*unstructured.Unstructured, error) {
	object := &unstructured.Unstructured{}
	if err := json.Unmarshal(manifest, &object.Object); err != nil {
		return nil, fmt.Errorf("manifest: %w", err)
	}
	if object.GetName() == "" || object.GetKind() == "" || object.GetAPIVersion() == "" {
		return nil, fmt.Errorf("manifest: apiVersion, kind or metadata.name is missing")
	}
	return object, nil
}

// ErrMoved means that an object, or etcd's member list, has changed since the plan.
var ErrMoved = errors.New("changed on the cluster since it was planned; plan again")

// ApplyObject performs a server-side apply and takes over conflicting fields. A newly started API
// server may not yet have the namespace, the API resource or the RBAC roles that the request needs.
// ApplyObject then retries.
//
// The parameter "seen" is optional, and holds the object as the plan observed it. If the apply
// would now change a field that the plan did not show, nothing is changed. The error then matches
// ErrMoved and names the fields.
func (c *Client) ApplyObject(ctx context.Context, object resource.Object, seen *fact.Object) error {
	want, err := decodeManifest(object.Manifest)
	if err != nil {
		return fmt.Errorf("apply %s: %w", object.ID(), err)
	}
	secrets := redact.Set{}
	secrets.AddSecret(want.Object)
	manager := helm.FieldManager
	if object.Release == "" {
		manager = FieldManager
		annotate(want, object.Digest())
	}
	return secrets.Error(c.retry(ctx, "apply "+string(object.ID()), isStartupError, func(ctx context.Context) error {
		endpoint, err := c.resourceFor(ctx, want.GroupVersionKind(), want.GetNamespace())
		if errors.Is(err, ErrNoKind) && object.Addon {
			return notYetError{err} // an operator may create the CRD at any time before the add-on's timeout
		}
		if err != nil {
			return err
		}
		want := want.DeepCopy()
		want.SetResourceVersion("")
		if seen != nil || object.IfOwned || object.IfMissing || len(object.Ignore) > 0 {
			live, err := get(ctx, endpoint, want.GetName())
			if err != nil || live != nil && (object.IfMissing || object.IfOwned && !appliedBy(live, manager)) {
				return err
			}
			if live != nil {
				want.Object = helm.KeepFields(want.Object, live.Object, object.Ignore)
				if object.Release == "" {
					annotate(want, object.Digest()) // the ignored fields may include the annotations
				}
			}
			if seen != nil {
				if live, err = checkUnchanged(ctx, endpoint, live, want, *seen, manager); err != nil {
					return err
				}
			}
			if live != nil {
				want.SetResourceVersion(live.GetResourceVersion()) // a concurrent change causes a conflict, which is retried
			}
		}
		_, err = endpoint.Apply(ctx, want.GetName(), want, metav1.ApplyOptions{FieldManager: manager, Force: true})
		return err
	}))
}

func annotate(want *unstructured.Unstructured, digest string) {
	annotations := want.GetAnnotations()
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[resource.AppliedAnnotation] = digest
	want.SetAnnotations(annotations)
}

// checkUnchanged returns ErrMoved if applying the object would now make changes that the plan did
// not show. Otherwise, if the plan announced a change of field manager, it transfers the fields to
// the new manager. It returns the live object, or nil if the object does not exist.
func checkUnchanged(ctx context.Context, endpoint dynamic.ResourceInterface, live, want *unstructured.Unstructured, seen fact.Object, manager string) (*unstructured.Unstructured, error) {
	now := comparison{live: live}
	if live != nil {
		var err error
		if now.planned, err = dryRun(ctx, endpoint, want, currentManager(live, manager, seen.TakenFrom)); err != nil {
			return nil, err
		}
	}
	if moved := unplannedChanges(seen, now); moved != "" {
		return nil, fmt.Errorf("%s: %w", moved, ErrMoved)
	}
	if live == nil {
		return nil, nil
	}
	return renameManager(ctx, endpoint, live, seen.TakenFrom, manager)
}

// renameManager transfers the fields of one field manager to another that has no fields yet. The
// new manager's next apply then removes the fields that its manifest omits.
func renameManager(ctx context.Context, endpoint dynamic.ResourceInterface, live *unstructured.Unstructured, from, to string) (*unstructured.Unstructured, error) {
	if currentManager(live, to, from) == to {
		return live, nil
	}
	owners := live.GetManagedFields()
	for i, owner := range owners {
		if owner.Manager == from && owner.Operation == metav1.ManagedFieldsOperationApply {
			owners[i].Manager = to
		}
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"managedFields": owners, "resourceVersion": live.GetResourceVersion()}})
	if err != nil {
		return nil, err
	}
	return endpoint.Patch(ctx, live.GetName(), types.MergePatchType, patch, metav1.PatchOptions{FieldManager: to})
}

// unplannedChanges describes the changes that an apply would make now but that the plan did not
// show. It returns "" if there are none.
func unplannedChanges(seen fact.Object, now comparison) string {
	switch {
	case now.live == nil && seen.Exists:
		return "it no longer exists"
	case now.live == nil:
		return ""
	}
	var paths []string
	for path, digest := range differences(now.live, now.planned) {
		if seen.Differences[path] != digest {
			paths = append(paths, path)
		}
	}
	sort.Strings(paths)
	return few(paths, ", ")
}

// isStartupError reports whether an apply may have failed only because a new API server has not yet
// created a role, a namespace or an API resource. A "not found" error counts too: an apply creates
// a missing object, so that error always refers to the namespace.
func isStartupError(err error) bool {
	if apierrors.IsInvalid(err) {
		// The API server rejects a Service's fixed address until it has stored its service CIDR.
		return strings.Contains(err.Error(), "the provided network does not match the current range")
	}
	return apierrors.IsForbidden(err) || apierrors.IsNotFound(err) || errors.Is(err, ErrNoKind)
}

// parseObjectID parses [GROUP/]VERSION/KIND/NAMESPACE/NAME. The namespace of a cluster-scoped
// object is empty.
func parseObjectID(id resource.ID) (kind schema.GroupVersionKind, namespace, name string, err error) {
	parts := strings.Split(id.Name(), "/")
	if id.Kind() == resource.KindObject && len(parts) == 4 {
		parts = append([]string{""}, parts...)
	}
	if id.Kind() != resource.KindObject || len(parts) != 5 || parts[1] == "" || parts[2] == "" || parts[4] == "" {
		return kind, "", "", fmt.Errorf("%s: not the ID of an object", id)
	}
	return schema.GroupVersionKind{Group: parts[0], Version: parts[1], Kind: parts[2]}, parts[3], parts[4], nil
}
