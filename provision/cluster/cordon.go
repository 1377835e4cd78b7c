package cluster

import (
	"context"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/plan/resource"
)

// ownCordon returns the reason why kinstall cordoned a node. It returns "" if the node is not
// cordoned, or if someone else cordoned it. kinstall's annotation alone proves nothing, because a
// user may have uncordoned the node and cordoned it again. ownCordon therefore also checks the
// managed fields, which show who last set spec.unschedulable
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

// cordon fills in the spec and annotations of a patch that cordons the node and records the reason.
// It adds nothing if someone else has already cordoned the node.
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

// uncordon fills in the spec and annotations of a patch that uncordons the node, but only if
// kinstall cordoned the node for the given reason. If kinstall's cordon is already gone, the patch
// only removes the leftover annotation.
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

// Cordon marks a node unschedulable and records the reason, one of the resource.CordonFor…
// constants, in an annotation. It does not change an existing cordon. It returns true if the node
// is now cordoned for this reason, either by this call or by an earlier, interrupted run. A missing
// node is not an error.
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

// Uncordon makes a node schedulable again, but only if Cordon cordoned the node for the same
// reason. It also undoes Exclude and MarkPending. A missing node is not an error.
func (c *Client) Uncordon(ctx context.Context, name, why string) error {
	return c.patchNode(ctx, "uncordon node "+name, name, nil, func(node *corev1.Node) ([]byte, error) {
		spec, annotations := map[string]any{}, map[string]any{}
		uncordon(node, why, spec, annotations)
		markPending(node, false, spec)
		var labels map[string]any
		if node.Annotations[resource.ExcludedAnnotation] != "" {
			labels, annotations[resource.ExcludedAnnotation] = map[string]any{resource.ExcludedLabel: nil}, nil
		}
		return mergePatch(node, spec, labels, annotations)
	})
}

// Exclude tells external load balancers to stop using a node. It keeps a label that the user has set.
func (c *Client) Exclude(ctx context.Context, name string) error {
	return c.patchNode(ctx, "label node "+name, name, nil, func(node *corev1.Node) ([]byte, error) {
		if _, set := node.Labels[resource.ExcludedLabel]; set {
			return nil, nil
		}
		// Kubernetes accepts any value of the label, but Calico needs "true".
		return mergePatch(node, nil, map[string]any{resource.ExcludedLabel: "true"}, map[string]any{resource.ExcludedAnnotation: "true"})
	})
}

// MarkPending adds or removes resource.PendingTaint. A missing node is not an error.
func (c *Client) MarkPending(ctx context.Context, name string, pending bool) error {
	return c.patchNode(ctx, "taint node "+name, name, nil, func(node *corev1.Node) ([]byte, error) {
		spec := map[string]any{}
		markPending(node, pending, spec)
		return mergePatch(node, spec, nil, nil)
	})
}

func markPending(node *corev1.Node, pending bool, spec map[string]any) {
	taints := slices.DeleteFunc(slices.Clone(node.Spec.Taints), func(t corev1.Taint) bool { return t.Key == resource.PendingTaint })
	if pending {
		taints = append(taints, corev1.Taint{Key: resource.PendingTaint, Effect: corev1.TaintEffectPreferNoSchedule})
	}
	if len(taints) != len(node.Spec.Taints) {
		spec["taints"] = taints
	}
}
