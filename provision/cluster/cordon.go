package cluster

import (
	"context"
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kinstall/kinstall/plan/resource"
)

// ownCordon returns the reason for kinstall's cordon on a node, or "" if there is none. The
// annotation is not enough, because someone may have replaced the cordon since. The managed fields
// show who wrote the field last
// (https://kubernetes.io/docs/reference/using-api/server-side-apply/#field-management).
func ownCordon(node *corev1.Node) string {
	why := node.Annotations[resource.CordonAnnotation]
	if why == "" || !node.Spec.Unschedulable {
		return ""
	}
	for _, entry := range node.ManagedFields {
		if entry.FieldsV1 == nil || entry.Manager == FieldManager {
			continue
		}
		fields := struct {
			Spec map[string]json.RawMessage `json:"f:spec"`
		}{}
		if json.Unmarshal(entry.FieldsV1.GetRawBytes(), &fields) != nil {
			continue
		}
		if _, theirs := fields.Spec["f:unschedulable"]; theirs {
			return ""
		}
	}
	return why
}

// cordon adds a cordon and its annotation to a patch, unless someone else has cordoned the node.
func cordon(node *corev1.Node, why string, spec, annotations map[string]any) {
	if node.Spec.Unschedulable && ownCordon(node) == "" {
		return
	}
	if !node.Spec.Unschedulable {
		spec["unschedulable"] = true
	}
	if node.Annotations[resource.CordonAnnotation] != why {
		annotations[resource.CordonAnnotation] = why
	}
}

// uncordon extends a patch to remove kinstall's cordon, if the cordon's reason equals the parameter
// why. It also removes a leftover annotation from a node that kinstall no longer cordons.
func uncordon(node *corev1.Node, why string, spec, annotations map[string]any) {
	own := ownCordon(node)
	if own != "" && own != why {
		return
	}
	if own != "" {
		spec["unschedulable"] = nil
	}
	if _, marked := node.Annotations[resource.CordonAnnotation]; marked {
		annotations[resource.CordonAnnotation] = nil
	}
}

// Cordon marks a node unschedulable and records the reason (resource.CordonFor…) in an
// annotation. An existing cordon is not changed. The result is true if the node's cordon has this
// reason, whether this call or an interrupted run set it. A missing node is not an error.
func (c *Client) Cordon(ctx context.Context, name, why string) (own bool, err error) {
	err = c.patchNode(ctx, "cordon node "+name, name, nil, func(node *corev1.Node) ([]byte, error) {
		spec, annotations := map[string]any{}, map[string]any{}
		if !node.Spec.Unschedulable {
			cordon(node, why, spec, annotations)
		}
		own = !node.Spec.Unschedulable || ownCordon(node) == why
		return mergePatch(node, spec, nil, annotations)
	})
	return own, err
}

// Uncordon removes a cordon that Cordon set for the same reason, and no other. A missing node is
// not an error.
func (c *Client) Uncordon(ctx context.Context, name, why string) error {
	return c.patchNode(ctx, "uncordon node "+name, name, nil, func(node *corev1.Node) ([]byte, error) {
		spec, annotations := map[string]any{}, map[string]any{}
		uncordon(node, why, spec, annotations)
		return mergePatch(node, spec, nil, annotations)
	})
}

// patchNode reads a node and patches it, retrying on a conflict. If the node does not exist,
// patchNode returns the value of the parameter missing.
func (c *Client) patchNode(ctx context.Context, what, name string, missing error, patch func(*corev1.Node) ([]byte, error)) error {
	return retry(ctx, what, apierrors.IsForbidden, func(ctx context.Context) error {
		var data []byte
		node, err := c.nodes.Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			data, err = patch(node)
		}
		if err == nil && data != nil {
			_, err = c.nodes.Patch(ctx, name, types.MergePatchType, data, metav1.PatchOptions{FieldManager: FieldManager})
		}
		if apierrors.IsNotFound(err) {
			return missing
		}
		return err
	})
}

// DeleteNode deletes a Node object, and with it the node's Pod objects. A missing node is not an
// error.
func (c *Client) DeleteNode(ctx context.Context, name string) error {
	return retry(ctx, "delete node "+name, apierrors.IsForbidden, func(ctx context.Context) error {
		err := c.nodes.Delete(ctx, name, metav1.DeleteOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	})
}
