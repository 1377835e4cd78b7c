package cluster

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/pager"
)

// EachPod calls a function for each pod that has not ended. The namespace and the node may be "" for
// all. It reads the pods in pages, so that a large cluster needs little memory.
func (c *Client) EachPod(ctx context.Context, namespace, node string, each func(*corev1.Pod)) error {
	var options metav1.ListOptions
	if node != "" {
		options.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", node).String()
	}
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
		return c.pods.Pods(namespace).List(ctx, o)
	})
	pages.PageBufferSize = 1
	err := pages.EachListItem(ctx, options, func(item runtime.Object) error {
		if pod := item.(*corev1.Pod); pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
			each(pod)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	return nil
}

// Resource returns a client for one resource, for the requests that have no method here.
func (c *Client) Resource(r schema.GroupVersionResource) dynamic.NamespaceableResourceInterface {
	return c.dynamic.Resource(r)
}

// Selection names objects of one kind. The namespace, the name and the labels are optional.
type Selection struct {
	APIVersion, Kind, Namespace, Name string
	Labels                            map[string]string
}

// Each calls a function for each selected object, until that returns an error. It returns an error
// that matches ErrNoKind if the API server does not have the kind.
func (c *Client) Each(ctx context.Context, s Selection, each func(*unstructured.Unstructured) error) error {
	where, namespaced, err := c.kinds.find(ctx, schema.FromAPIVersionAndKind(s.APIVersion, s.Kind))
	if err != nil {
		return err
	}
	if !namespaced {
		s.Namespace = ""
	}
	options := metav1.ListOptions{LabelSelector: labels.Set(s.Labels).String()}
	if s.Name != "" {
		options.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, s.Name).String()
	}
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
		return c.dynamic.Resource(where).Namespace(s.Namespace).List(ctx, o)
	})
	pages.PageBufferSize = 1
	return pages.EachListItem(ctx, options, func(item runtime.Object) error { return each(item.(*unstructured.Unstructured)) })
}

// One returns the object with the selection's name, or nil if there is none.
func (c *Client) One(ctx context.Context, s Selection) (found *unstructured.Unstructured, err error) {
	err = c.Each(ctx, s, func(object *unstructured.Unstructured) error { found = object; return nil })
	return found, err
}
