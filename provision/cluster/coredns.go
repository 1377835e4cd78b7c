package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/csaupgrade"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// AwaitCorefile waits while CoreDNS's Deployment replaces pods that have another Corefile. If the
// new pods don't become ready, it rolls the Deployment back. The earlier Corefile comes from the
// cluster, so the rollout can be that of an interrupted apply.
func (c *Client) AwaitCorefile(ctx context.Context, id resource.ID, report func(string)) error {
	earlier, err := c.earlierCoreDNS(ctx, id)
	if err != nil || earlier == nil {
		return err
	}
	report("waiting for pods with the new Corefile")
	failure := c.awaitCoreDNS(ctx, id)
	if failure == nil {
		return nil
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err() // the old pods keep running, and the next apply decides
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.factor.Times(time.Minute))
	defer cancel()
	if err := c.restoreTemplate(ctx, id, earlier); err != nil {
		return fmt.Errorf("CoreDNS does not run with the new Corefile: %w; the rollback failed too, so apply again: %w", failure, err)
	}
	remedy := "correct dns.plugins or dns.server_blocks"
	if strings.Contains(failure.Error(), "nodes are available") { // the scheduler's message
		remedy = "a replica has no node, so uncordon the node that is out of service, or set its state in the inventory"
	}
	return fmt.Errorf("CoreDNS does not run with the new Corefile, and was rolled back; %s: %w", remedy, failure)
}

// earlierCoreDNS returns the Deployment's ReplicaSet with the most ready pods that have another
// Corefile, or nil if no such pod is ready.
func (c *Client) earlierCoreDNS(ctx context.Context, id resource.ID) (*unstructured.Unstructured, error) {
	live, err := c.lookUp(ctx, id)
	if err != nil || live == nil {
		return nil, err
	}
	var list *unstructured.UnstructuredList
	if err := c.retry(ctx, "list the ReplicaSets of CoreDNS", apierrors.IsForbidden, func(ctx context.Context) (err error) {
		list, err = c.dynamic.Resource(appsv1.SchemeGroupVersion.WithResource("replicasets")).Namespace(live.GetNamespace()).List(ctx, coreDNSPods)
		return err
	}); err != nil {
		return nil, err
	}
	var earlier *unstructured.Unstructured
	var most int64
	for i := range list.Items {
		set := &list.Items[i]
		ready, _, _ := unstructured.NestedInt64(set.Object, "status", "readyReplicas")
		if ready > most && metav1.IsControlledBy(set, live) && corefileOf(set) != corefileOf(live) {
			earlier, most = set, ready
		}
	}
	return earlier, nil
}

var (
	coreDNSDeployment = Workload{Kind: "Deployment", Namespace: metav1.NamespaceSystem, Name: "coredns"}
	coreDNSPods       = metav1.ListOptions{LabelSelector: "k8s-app=kube-dns"}
)

// dnsLacksOnlyNodes reports whether a rollout of CoreDNS is complete, except for replicas that have
// no node. That is normal while one of two nodes is cordoned, because the replicas don't share a node.
func (c *Client) dnsLacksOnlyNodes(ctx context.Context, live *unstructured.Unstructured) bool {
	var d appsv1.Deployment
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &d) // can't fail, because the API server has validated it
	s := d.Status
	if s.ObservedGeneration < d.Generation || s.UpdatedReplicas < s.Replicas || s.AvailableReplicas == 0 {
		return false
	}
	pods, err := c.podsWith(ctx, d.Namespace, d.Spec.Selector.MatchLabels)
	unschedulable := slices.DeleteFunc(pods, func(p fact.ClusterPod) bool { return p.Node != "" || p.Trouble == "" })
	return err == nil && int(s.AvailableReplicas)+len(unschedulable) >= int(*d.Spec.Replicas)
}

// corefileOf returns the name of the ConfigMap that the pods of a Deployment or ReplicaSet mount.
func corefileOf(workload *unstructured.Unstructured) string {
	volumes, _, _ := unstructured.NestedSlice(workload.Object, "spec", "template", "spec", "volumes")
	if len(volumes) == 0 {
		return ""
	}
	volume, _ := volumes[0].(map[string]any)
	name, _, _ := unstructured.NestedString(volume, "configMap", "name")
	return name
}

// awaitCoreDNS waits for the rollout. It ends early if a pod that the rollout has created crashes.
func (c *Client) awaitCoreDNS(ctx context.Context, id resource.ID) error {
	trouble := "the API did not answer"
	for {
		if state, err := c.Workload(ctx, id.Name()); err == nil {
			if trouble = state.Trouble; trouble == "" {
				return nil
			}
			if crash := c.newCoreDNSCrash(ctx, id); crash != "" {
				return errors.New(crash)
			}
			if _, live, err := c.resolve(ctx, id); err == nil && live != nil && c.dnsLacksOnlyNodes(ctx, live) {
				return nil
			}
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return errors.New(trouble)
		}
	}
}

// newCoreDNSCrash returns the error of a crashed pod that mounts the Deployment's current Corefile.
func (c *Client) newCoreDNSCrash(ctx context.Context, id resource.ID) string {
	_, live, err := c.resolve(ctx, id)
	if err != nil || live == nil {
		return ""
	}
	configMap := corefileOf(live)
	list, err := c.pods.Pods(live.GetNamespace()).List(ctx, coreDNSPods)
	if err != nil {
		return ""
	}
	for i := range list.Items {
		pod := &list.Items[i]
		if pod.DeletionTimestamp != nil || len(pod.Spec.Volumes) == 0 || len(pod.Status.ContainerStatuses) == 0 {
			continue
		}
		if mounted := pod.Spec.Volumes[0].ConfigMap; mounted != nil && mounted.Name == configMap && pod.Status.ContainerStatuses[0].RestartCount > 0 {
			// The error has no prefix, and goes to another stream than the notice about maxprocs.
			log, _ := c.readLog(ctx, pod.Namespace, pod.Name, &corev1.PodLogOptions{Previous: true, TailLines: new(int64(crashLines))})
			for _, line := range slices.Backward(strings.Split(string(log), "\n")) {
				if line != "" && !strings.HasPrefix(line, "maxprocs:") && !strings.HasPrefix(line, "unable to retrieve container logs") {
					return line
				}
			}
		}
	}
	return ""
}

// restoreTemplate does what `kubectl rollout undo` does. It also restores the digest of the applied
// manifest, which the ReplicaSet has inherited, so that the next plan shows the change again.
func (c *Client) restoreTemplate(ctx context.Context, id resource.ID, replicaSet *unstructured.Unstructured) error {
	template, _, _ := unstructured.NestedMap(replicaSet.Object, "spec", "template")
	unstructured.RemoveNestedField(template, "metadata", "labels", appsv1.DefaultDeploymentUniqueLabelKey)
	return c.retry(ctx, "roll back "+string(id), apierrors.IsConflict, func(ctx context.Context) error {
		endpoint, live, err := c.resolve(ctx, id)
		if err != nil || live == nil {
			return err
		}
		if err := unstructured.SetNestedMap(live.Object, template, "spec", "template"); err != nil {
			return err
		}
		annotate(live, replicaSet.GetAnnotations()[resource.AppliedAnnotation])
		if live, err = endpoint.Update(ctx, live, metav1.UpdateOptions{FieldManager: FieldManager}); err != nil {
			return err
		}
		// A server-side apply removes only the fields that an earlier apply owns.
		if err := csaupgrade.UpgradeManagedFields(live, sets.New(FieldManager), FieldManager); err != nil {
			return err
		}
		_, err = endpoint.Update(ctx, live, metav1.UpdateOptions{FieldManager: FieldManager})
		return err
	})
}
