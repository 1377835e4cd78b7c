package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kinstall/kinstall/plan/resource"
)

// This file holds the changes to objects during a takeover from kubeadm. Each function can run
// again after an interruption.

const (
	// kubeProxyLabel marks the nodes on which kubeadm's DaemonSet runs kube-proxy.
	kubeProxyLabel = "kinstall.io/kubeadm-kube-proxy"
	// savedName is the ConfigMap in kube-system that holds the original objects for a rollback.
	savedName = "kinstall-kubeadm"

	rbacObject                     = "object:rbac.authorization.k8s.io/v1/"
	savedObjects       resource.ID = "object:v1/ConfigMap/kube-system/" + savedName
	kubeProxyDaemonSet resource.ID = "object:apps/v1/DaemonSet/kube-system/kube-proxy"
)

// dnsObjects are the objects of kubeadm that kinstall's objects of the same name overwrite.
var dnsObjects = []resource.ID{
	"object:v1/ServiceAccount/kube-system/coredns",
	rbacObject + "ClusterRole//system:coredns",
	rbacObject + "ClusterRoleBinding//system:coredns",
	"object:v1/ConfigMap/kube-system/coredns",
	"object:v1/Service/kube-system/kube-dns",
	"object:apps/v1/Deployment/kube-system/coredns",
}

// kubeProxyObjects are the objects of kubeadm's kube-proxy. The DaemonSet is last, because it shows
// whether the others may be deleted.
var kubeProxyObjects = []resource.ID{
	rbacObject + "ClusterRoleBinding//kubeadm:node-proxier",
	rbacObject + "RoleBinding/kube-system/kube-proxy",
	rbacObject + "Role/kube-system/kube-proxy",
	"object:v1/ConfigMap/kube-system/kube-proxy",
	"object:v1/ServiceAccount/kube-system/kube-proxy",
	kubeProxyDaemonSet,
}

// kubeadmObjects are the objects that only kubeadm's commands need. The binding
// kubeadm:cluster-admins is not among them, because admin.conf gets its permissions from it.
var kubeadmObjects = []resource.ID{
	"object:v1/ConfigMap/kube-public/cluster-info",
	rbacObject + "RoleBinding/kube-public/kubeadm:bootstrap-signer-clusterinfo",
	rbacObject + "Role/kube-public/kubeadm:bootstrap-signer-clusterinfo",
	"object:v1/ConfigMap/kube-system/kubeadm-config",
	rbacObject + "RoleBinding/kube-system/kubeadm:nodes-kubeadm-config",
	rbacObject + "Role/kube-system/kubeadm:nodes-kubeadm-config",
	"object:v1/ConfigMap/kube-system/kubelet-config",
	rbacObject + "RoleBinding/kube-system/kubeadm:kubelet-config",
	rbacObject + "Role/kube-system/kubeadm:kubelet-config",
	"object:v1/Secret/kube-system/kubeadm-certs",
	rbacObject + "RoleBinding/kube-system/kubeadm:kubeadm-certs",
	rbacObject + "Role/kube-system/kubeadm:kubeadm-certs",
	rbacObject + "ClusterRoleBinding//kubeadm:get-nodes",
	rbacObject + "ClusterRole//kubeadm:get-nodes",
	rbacObject + "ClusterRoleBinding//kubeadm:kubelet-bootstrap",
	rbacObject + "ClusterRoleBinding//kubeadm:node-autoapprove-bootstrap",
	rbacObject + "ClusterRoleBinding//kubeadm:node-autoapprove-certificate-rotation",
	rbacObject + "ClusterRoleBinding//kubeadm:apiserver-kubelet-client",
	savedObjects,
}

// savedKey returns the key under which an object is saved in the ConfigMap.
func savedKey(id resource.ID) string {
	return strings.NewReplacer("/", "_", ":", "_").Replace(id.Name())
}

// lookUp returns a live object, or nil if it does not exist.
func (c *Client) lookUp(ctx context.Context, id resource.ID) (live *unstructured.Unstructured, err error) {
	err = c.retry(ctx, "read "+string(id), apierrors.IsForbidden, func(ctx context.Context) (err error) {
		_, live, err = c.resolve(ctx, id)
		return err
	})
	return live, err
}

// edit updates an object if it exists and the function reports a change.
func (c *Client) edit(ctx context.Context, id resource.ID, change func(*unstructured.Unstructured) (bool, error)) error {
	return c.retry(ctx, "update "+string(id), apierrors.IsForbidden, func(ctx context.Context) error {
		endpoint, live, err := c.resolve(ctx, id)
		if err != nil || live == nil {
			return err
		}
		if changed, err := change(live); err != nil || !changed {
			return err
		}
		_, err = endpoint.Update(ctx, live, metav1.UpdateOptions{FieldManager: "kubeadm"})
		return err
	})
}

// PrepareTakeover saves the objects that the takeover changes, unless they are already saved. If
// proxy is true, it also restricts the kube-proxy DaemonSet to the nodes that are not in the last
// argument. That restarts no pod.
func (c *Client) PrepareTakeover(ctx context.Context, proxy bool, proxied []string) error {
	if err := c.saveObjects(ctx); err != nil {
		return err
	}
	set, err := c.lookUp(ctx, kubeProxyDaemonSet)
	if err != nil || set == nil || !proxy {
		return err
	}
	err = c.eachNode(ctx, func(name string) error {
		if slices.Contains(proxied, name) {
			return nil
		}
		return c.setNodeMetadata(ctx, name, map[string]any{kubeProxyLabel: "true"}, nil)
	})
	if err != nil {
		return err
	}
	// The DaemonSet controller must see the labels before it sees the selector.
	for range 3 {
		pause(ctx)
	}
	return c.edit(ctx, kubeProxyDaemonSet, func(set *unstructured.Unstructured) (bool, error) {
		return !isRestricted(set), errors.Join(
			unstructured.SetNestedField(set.Object, map[string]any{"type": "OnDelete"}, "spec", "updateStrategy"),
			unstructured.SetNestedField(set.Object, "true", "spec", "template", "spec", "nodeSelector", kubeProxyLabel))
	})
}

// isRestricted reports whether PrepareTakeover has changed the kube-proxy DaemonSet.
func isRestricted(set *unstructured.Unstructured) bool {
	_, found, _ := unstructured.NestedString(set.Object, "spec", "template", "spec", "nodeSelector", kubeProxyLabel)
	return found
}

func (c *Client) saveObjects(ctx context.Context) error {
	data := map[string]any{}
	for _, id := range append(slices.Clone(dnsObjects), kubeProxyDaemonSet) {
		live, err := c.lookUp(ctx, id)
		if err != nil {
			return err
		}
		if live == nil {
			continue
		}
		live.SetManagedFields(nil)
		delete(live.Object, "status")
		text, err := json.Marshal(live.Object)
		if err != nil {
			return fmt.Errorf("save %s: %w", id, err)
		}
		data[savedKey(id)] = string(text)
	}
	saved := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "v1", "kind": "ConfigMap", "metadata": map[string]any{"name": savedName}, "data": data}}
	maps := c.dynamic.Resource(schema.GroupVersionResource{Version: "v1", Resource: "configmaps"}).Namespace(metav1.NamespaceSystem)
	return c.retry(ctx, "save kubeadm's objects", apierrors.IsForbidden, func(ctx context.Context) error {
		if _, err := maps.Create(ctx, saved, metav1.CreateOptions{FieldManager: FieldManager}); !apierrors.IsAlreadyExists(err) {
			return err
		}
		return nil
	})
}

func (c *Client) eachNode(ctx context.Context, do func(name string) error) error {
	var list *corev1.NodeList
	err := c.retry(ctx, "list the nodes", apierrors.IsForbidden, func(ctx context.Context) (err error) {
		list, err = c.nodes.List(ctx, metav1.ListOptions{})
		return err
	})
	for i := 0; err == nil && i < len(list.Items); i++ {
		err = do(list.Items[i].Name)
	}
	return err
}

// setNodeMetadata sets labels and annotations of a node. A nil value removes its key.
func (c *Client) setNodeMetadata(ctx context.Context, name string, labels, annotations map[string]any) error {
	metadata := map[string]any{"labels": labels}
	if annotations != nil {
		metadata["annotations"] = annotations
	}
	patch, err := json.Marshal(map[string]any{"metadata": metadata})
	if err != nil {
		return err
	}
	return c.retry(ctx, "label node "+name, apierrors.IsForbidden, func(ctx context.Context) error {
		if _, err := c.nodes.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: FieldManager}); !apierrors.IsNotFound(err) {
			return err
		}
		return nil
	})
}

// ReleaseKubeProxy removes a node from the kube-proxy DaemonSet, and waits until its pod is gone.
func (c *Client) ReleaseKubeProxy(ctx context.Context, node string) error {
	if err := c.setNodeMetadata(ctx, node, map[string]any{kubeProxyLabel: nil}, nil); err != nil {
		return err
	}
	return c.retry(ctx, "stop kubeadm's kube-proxy", apierrors.IsForbidden, func(ctx context.Context) error {
		list, err := c.pods.Pods(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{LabelSelector: "k8s-app=kube-proxy", FieldSelector: "spec.nodeName=" + node})
		if err == nil && len(list.Items) > 0 {
			err = notYetError{fmt.Errorf("the pod %s still exists", list.Items[0].Name)}
		}
		return err
	})
}

// ReturnKubeProxy makes the kube-proxy DaemonSet run a pod on a node again. It reports whether that
// DaemonSet exists.
func (c *Client) ReturnKubeProxy(ctx context.Context, node string) (bool, error) {
	set, err := c.lookUp(ctx, kubeProxyDaemonSet)
	if err != nil || set == nil || !isRestricted(set) {
		return set != nil, err
	}
	return true, c.setNodeMetadata(ctx, node, map[string]any{kubeProxyLabel: "true"}, nil)
}

func isApplied(live *unstructured.Unstructured) bool {
	return live != nil && live.GetAnnotations()[resource.AppliedAnnotation] != ""
}

// UndoTakeover restores the saved objects that kinstall has changed. It deletes the other objects
// of the given list if kinstall applied them, and removes kinstall's marks from the nodes.
func (c *Client) UndoTakeover(ctx context.Context, added []resource.ID) error {
	saved, err := c.lookUp(ctx, savedObjects)
	if err != nil {
		return err
	}
	if saved != nil {
		for _, id := range append(slices.Clone(dnsObjects), kubeProxyDaemonSet) {
			if text, found, _ := unstructured.NestedString(saved.Object, "data", savedKey(id)); found {
				if err := c.edit(ctx, id, func(live *unstructured.Unstructured) (bool, error) { return restoreObject(live, text) }); err != nil {
					return err
				}
			}
		}
	}
	for _, id := range added {
		live, err := c.lookUp(ctx, id)
		if err == nil && isApplied(live) && !slices.Contains(dnsObjects, id) {
			err = c.DeleteObject(ctx, id)
		}
		if err != nil {
			return err
		}
	}
	marks := map[string]any{resource.ManagedLabelsAnnotation: nil, resource.ManagedTaintsAnnotation: nil, resource.ManagedAnnotationsAnnotation: nil}
	if err := c.eachNode(ctx, func(name string) error {
		return c.setNodeMetadata(ctx, name, map[string]any{kubeProxyLabel: nil}, marks)
	}); err != nil {
		return err
	}
	return c.DeleteObject(ctx, savedObjects)
}

// restoreObject gives a live object its saved content, if kinstall has changed the object.
func restoreObject(live *unstructured.Unstructured, text string) (changed bool, err error) {
	if !isApplied(live) && !isRestricted(live) {
		return false, nil
	}
	original := &unstructured.Unstructured{}
	if err := original.UnmarshalJSON([]byte(text)); err != nil {
		return false, err
	}
	original.SetUID(live.GetUID())
	original.SetResourceVersion(live.GetResourceVersion())
	original.SetManagedFields([]metav1.ManagedFieldsEntry{{}}) // resets the field managers
	live.Object = original.Object
	return true, nil
}

// FinalizeTakeover deletes the objects that only kubeadm needs, and kubeadm's bootstrap tokens.
func (c *Client) FinalizeTakeover(ctx context.Context) error {
	set, err := c.lookUp(ctx, kubeProxyDaemonSet)
	if err != nil {
		return err
	}
	objects := kubeadmObjects
	if set != nil && isRestricted(set) {
		if nodes, _, _ := unstructured.NestedInt64(set.Object, "status", "desiredNumberScheduled"); nodes > 0 {
			return fmt.Errorf("the kube-proxy DaemonSet still serves nodes that are not in the inventory; add or delete them first: kubectl get nodes -l %s", kubeProxyLabel)
		}
		objects = slices.Concat(kubeProxyObjects, objects)
	}
	var tokens *corev1.SecretList
	err = c.retry(ctx, "list the bootstrap tokens", apierrors.IsForbidden, func(ctx context.Context) (err error) {
		tokens, err = c.secrets.List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(corev1.SecretTypeBootstrapToken)})
		return err
	})
	if err != nil {
		return err
	}
	for i := range tokens.Items {
		if token := &tokens.Items[i]; strings.Contains(string(token.Data["auth-extra-groups"]), "system:bootstrappers:kubeadm:") {
			objects = append(slices.Clip(objects), resource.ID("object:v1/Secret/kube-system/"+token.Name))
		}
	}
	for _, id := range objects {
		if err := c.DeleteObject(ctx, id); err != nil {
			return err
		}
	}
	return nil
}
