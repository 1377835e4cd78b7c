package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
)

// watchDelay is how long a healthy kubelet may take to see a change.
const watchDelay = 2 * time.Second

// kubeletBinding authorizes the API servers at the kubelets. A plan reports it if it is missing.
const kubeletBinding = "kinstall:apiserver-kubelet-client"

// missingKubeletBinding returns the API's NotFound error if kubeletBinding does not exist. Send no request
// to a kubelet then: it caches the denial for 30 s, which would break "kubectl logs" after the next apply.
func (c *Client) missingKubeletBinding(ctx context.Context) error {
	_, err := c.metadata.Resource(rbacv1.SchemeGroupVersion.WithResource("clusterrolebindings")).Get(ctx, kubeletBinding, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return err
	}
	return nil
}

func (h *healthCheck) disputed(pod *corev1.Pod) fact.DisputedPod {
	since := pod.CreationTimestamp.Time
	if scheduled := podCondition(pod, corev1.PodScheduled).LastTransitionTime; scheduled.After(since) {
		since = scheduled.Time
	}
	return fact.DisputedPod{Node: pod.Spec.NodeName, Name: pod.Namespace + "/" + pod.Name, Age: h.now.Sub(since)}
}

// unclaimedPods finds the scheduled pods without a start time, which a kubelet sets when it sees a pod.
func (h *healthCheck) unclaimedPods(pending []corev1.Pod) {
	for i := range pending {
		pod := &pending[i]
		_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
		if found := h.disputed(pod); !mirror && pod.Status.StartTime == nil && found.Age > reactionTime &&
			!slices.ContainsFunc(h.found.Unclaimed, func(other fact.DisputedPod) bool { return other.Node == found.Node }) {
			h.found.Unclaimed = append(h.found.Unclaimed, found)
		}
	}
}

// forgottenPods compares the pods of some kubelets with the API's. If etcd goes back in time, the
// kubelets' watches stay open and receive nothing, so their pods are evidence of the lost data.
func (h *healthCheck) forgottenPods(ctx context.Context) error {
	if h.missingKubeletBinding(ctx) != nil {
		return nil
	}
	nodes, err := h.nodes.List(ctx, metav1.ListOptions{Limit: sampledNodes})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, h.factor.Times(tryTimeout))
	defer cancel()
	found := make([]fact.DisputedPod, len(nodes.Items))
	panics.Each(len(found), func(i int) {
		node := &nodes.Items[i]
		if !NodeFact(node).Ready || h.skips(node.Name) {
			return
		}
		if first := h.forgottenOn(ctx, node.Name); first.Name != "" {
			time.Sleep(watchDelay)
			if h.forgottenOn(ctx, node.Name).Name == first.Name {
				found[i] = first
			}
		}
	})
	for _, pod := range found {
		if pod.Name != "" {
			h.found.Forgotten = append(h.found.Forgotten, pod)
		}
	}
	return nil
}

// forgottenOn returns the zero value also if the kubelet does not answer, which other checks report.
func (h *healthCheck) forgottenOn(ctx context.Context, node string) (found fact.DisputedPod) {
	var running corev1.PodList
	text, err := h.core.Get().Resource("nodes").Name(node).SubResource("proxy").Suffix("pods").DoRaw(ctx)
	if err != nil || json.Unmarshal(text, &running) != nil {
		return found
	}
	listed, err := h.metadata.Resource(corev1.SchemeGroupVersion.WithResource("pods")).List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
	if err != nil {
		return found
	}
	revision, _ := strconv.ParseInt(listed.ResourceVersion, 10, 64)
	for i := range running.Items {
		pod := &running.Items[i]
		version, err := strconv.ParseInt(pod.ResourceVersion, 10, 64)
		if err != nil || pod.DeletionTimestamp != nil || pod.Annotations["kubernetes.io/config.source"] != "api" {
			continue
		}
		d := h.disputed(pod)
		d.Future = version > revision
		if !d.Future && slices.ContainsFunc(listed.Items, func(other metav1.PartialObjectMetadata) bool { return other.UID == pod.UID }) {
			continue
		}
		if d.Future && !found.Future || d.Future == found.Future && d.Name > found.Name { // the kubelet's order is random
			found = d
		}
	}
	return found
}
