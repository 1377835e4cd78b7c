package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// resolve returns a client for the object with the given ID, and the live object. The object is nil
// if it does not exist. If the cluster no longer serves the API version in the ID, resolve uses
// another version.
func (c *Client) resolve(ctx context.Context, id resource.ID) (dynamic.ResourceInterface, *unstructured.Unstructured, error) {
	kind, namespace, name, err := parseObjectID(id)
	if err != nil {
		return nil, nil, err
	}
	endpoint, err := c.resourceFor(ctx, kind, namespace)
	if errors.Is(err, ErrNoKind) {
		if kind, err = c.kinds.served(ctx, kind); err == nil {
			endpoint, err = c.resourceFor(ctx, kind, namespace)
		}
	}
	if errors.Is(err, ErrNoKind) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	live, err := get(ctx, endpoint, name)
	return endpoint, live, err
}

func identityOf(live *unstructured.Unstructured) fact.LiveObject {
	if live == nil {
		return fact.LiveObject{}
	}
	return fact.LiveObject{UID: string(live.GetUID()), ClusterScoped: live.GetNamespace() == "", Keep: live.GetAnnotations()["helm.sh/resource-policy"] == "keep",
		GitOps: gitOpsTool(live), Finalizers: finalizersOf(live), Expires: live.GetAnnotations()[resource.ExpiresAnnotation]}
}

// withContent is like identityOf, and also describes the object.
func withContent(live *unstructured.Unstructured, known redact.Set) fact.LiveObject {
	found := identityOf(live)
	if live != nil && live.GetKind() != "CustomResourceDefinition" { // large, and never named by a hash
		reduced, hide := live.DeepCopy(), redact.Set{}
		reduce(reduced)
		maps.Copy(hide, known)
		hide.AddCredentials(reduced.Object)
		found.YAML = toYAML(hide.Object(reduced.Object))
	}
	return found
}

// identify returns the API version, kind, namespace and name of an object.
func identify(o *unstructured.Unstructured) resource.Object {
	return resource.Object{APIVersion: o.GetAPIVersion(), Kind: o.GetKind(), Namespace: o.GetNamespace(), Name: o.GetName()}
}

// AwaitDeletion waits while finalizers keep an object Terminating.
func (c *Client) AwaitDeletion(ctx context.Context, id resource.ID, report func(string)) error {
	var waiting error
	return c.retry(ctx, "delete "+string(id), nil, func(ctx context.Context) error {
		_, live, err := c.resolve(ctx, id)
		if ctx.Err() != nil && waiting != nil {
			return waiting
		}
		if err != nil || live == nil || finalizersOf(live) == "" {
			return err
		}
		text := fmt.Sprintf("%s is Terminating, and waits for the finalizers %s", identify(live).Title(), finalizersOf(live))
		if waiting == nil || waiting.Error() != text {
			report(text)
		}
		waiting = notYetError{errors.New(text)}
		return waiting
	})
}

// DeleteObject deletes the object with the given ID, such as
// "object:apps/v1/Deployment/kube-system/coredns". Kubernetes deletes its dependents in the
// background. A missing object is not an error. An object with the annotation
// helm.sh/resource-policy: keep is not deleted.
func (c *Client) DeleteObject(ctx context.Context, id resource.ID) error {
	return c.DeleteUnwanted(ctx, id, "", nil)
}

// DeleteUnwanted is like DeleteObject, with two safeguards. It keeps the object if one of the
// wanted IDs refers to the same object, for example under another API version. If uid is set and
// differs from the object's UID, the object was recreated since the plan, and the error matches
// ErrMoved.
func (c *Client) DeleteUnwanted(ctx context.Context, id resource.ID, uid string, wanted []resource.ID) error {
	return c.retry(ctx, "delete "+string(id), apierrors.IsForbidden, func(ctx context.Context) error {
		endpoint, live, err := c.resolve(ctx, id)
		if err != nil || live == nil || identityOf(live).Keep {
			return err
		}
		for _, other := range wanted {
			if kind, _, name, _ := parseObjectID(other); kind.Kind != live.GetKind() || name != live.GetName() {
				continue
			}
			if _, same, err := c.resolve(ctx, other); err != nil || same != nil && same.GetUID() == live.GetUID() {
				return err
			}
		}
		if uid != "" && uid != string(live.GetUID()) {
			return fmt.Errorf("it was recreated: %w", ErrMoved)
		}
		background := metav1.DeletePropagationBackground
		err = endpoint.Delete(ctx, live.GetName(), metav1.DeleteOptions{PropagationPolicy: &background, Preconditions: metav1.NewUIDPreconditions(string(live.GetUID()))})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	})
}
