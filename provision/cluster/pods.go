package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/kinstall/kinstall/plan/fact"
)

const (
	// crashLines is the number of log lines that are read from a crashed container. crashLogs is
	// the number of crashed pods whose logs are read. A few logs are enough, because the pods of
	// one workload usually crash for the same reason.
	crashLines = 20
	crashLogs  = 2
	// The constant "settling" is how long a pod must have been running before kinstall counts it as
	// ready. A pod with an invalid configuration may report Ready for a moment before it exits.
	settling = 5 * time.Second
)

// sandboxID matches the start of a container runtime's sandbox error, up to the sandbox ID. That
// part has no useful information, and the ID changes with every attempt.
var sandboxID = regexp.MustCompile(`^.*"[0-9a-f]{64}"[^:]*: `)

// Pods returns the pods of a workload ("NAMESPACE/APP", see fact.KindPods), sorted by node. It
// reads events and logs only for pods that are not ready.
func (c *Client) Pods(ctx context.Context, workload string) ([]fact.ClusterPod, error) {
	namespace, app, _ := strings.Cut(workload, "/")
	return c.podsWith(ctx, namespace, labels.Set{"k8s-app": app})
}

// podsWith returns the pods of a namespace that have these labels.
func (c *Client) podsWith(ctx context.Context, namespace string, selector labels.Set) ([]fact.ClusterPod, error) {
	list, err := c.pods.Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: selector.String()})
	if err != nil {
		return nil, fmt.Errorf("pods with %s in %s: %w", selector, namespace, err)
	}
	found := []fact.ClusterPod{}
	var events map[string]string
	logs := 0
	for i := range list.Items {
		pod := &list.Items[i]
		if pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded {
			continue // the pod will be replaced
		}
		p := fact.ClusterPod{Name: pod.Name, Node: pod.Spec.NodeName, Address: pod.Status.PodIP, Template: pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]}
		if p.Node == "" { // an unscheduled DaemonSet pod already names its target node
			p.Node = daemonSetNode(pod)
		}
		for _, condition := range pod.Status.Conditions {
			switch {
			case condition.Type == corev1.PodReady:
				p.Ready = condition.Status == corev1.ConditionTrue && !justStarted(pod)
			case condition.Type == corev1.PodScheduled && condition.Status == corev1.ConditionFalse:
				p.Trouble = condition.Message
			}
		}
		if !p.Ready && crashed(pod) && logs < crashLogs && !c.skips(p.Node) {
			logs++
			p.Trouble = c.lastLoggedError(ctx, pod)
		}
		if !p.Ready && p.Trouble == "" {
			if events == nil {
				if events, err = c.warnings(ctx, namespace); err != nil {
					return nil, fmt.Errorf("events of pods in %s: %w", namespace, err)
				}
			}
			p.Trouble = events[pod.Name]
		}
		found = append(found, p)
	}
	slices.SortFunc(found, func(a, b fact.ClusterPod) int {
		return cmp.Or(strings.Compare(a.Node, b.Node), strings.Compare(a.Name, b.Name))
	})
	return found, nil
}

func crashed(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool {
		return s.RestartCount > 0 && s.LastTerminationState.Terminated != nil
	})
}

// ReplaceCrashed deletes a workload's pods that have crashed and are not running. Their
// replacements start at once, whereas the kubelet's back-off can take minutes.
func (c *Client) ReplaceCrashed(ctx context.Context, workload string) error {
	namespace, app, _ := strings.Cut(workload, "/")
	list, err := c.pods.Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: labels.Set{"k8s-app": app}.String()})
	if err != nil {
		return fmt.Errorf("pods of %s: %w", workload, err)
	}
	for i := range list.Items {
		pod := &list.Items[i]
		runs := slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return s.State.Running != nil })
		if runs || !crashed(pod) {
			continue
		}
		err := c.pods.Pods(namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID))})
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			return fmt.Errorf("replace pod %s: %w", pod.Name, err)
		}
	}
	return nil
}

// DeletePodsOn deletes a workload's pods on one node.
func (c *Client) DeletePodsOn(ctx context.Context, workload, node string) error {
	namespace, app, _ := strings.Cut(workload, "/")
	return c.retry(ctx, "replace the pod of "+workload, apierrors.IsForbidden, func(ctx context.Context) error {
		return c.pods.Pods(namespace).DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{
			LabelSelector: labels.Set{"k8s-app": app}.String(), FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node).String(),
		})
	})
}

// ReplacePods deletes the pods of a node whose address is outdated. It returns when they are gone, and
// the node's pod of a workload (NAMESPACE/K8S-APP) has a current address.
func (c *Client) ReplacePods(ctx context.Context, node, workload string, outdated func(netip.Addr) bool) error {
	return c.retry(ctx, "replace the pods on "+node, nil, func(ctx context.Context) error {
		var old []*corev1.Pod
		started := false
		err := c.EachPod(ctx, "", node, func(pod *corev1.Pod) {
			switch address, err := netip.ParseAddr(pod.Status.PodIP); {
			case err != nil || pod.Spec.HostNetwork:
			case outdated(address):
				old = append(old, pod.DeepCopy())
			case pod.Namespace+"/"+pod.Labels["k8s-app"] == workload && pod.DeletionTimestamp == nil:
				started = true
			}
		})
		for _, pod := range old {
			if err == nil && pod.DeletionTimestamp == nil {
				err = c.pods.Pods(pod.Namespace).Delete(ctx, pod.Name, *metav1.NewPreconditionDeleteOptions(string(pod.UID)))
			}
		}
		switch {
		case err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err):
			return err
		case len(old) > 0:
			return notYetError{fmt.Errorf("pod %s/%s still has the address %s", old[0].Namespace, old[0].Name, old[0].Status.PodIP)}
		case !started:
			return notYetError{fmt.Errorf("the pod of %s does not start", workload)}
		}
		return nil
	})
}

func justStarted(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool {
		return s.State.Running != nil && time.Since(s.State.Running.StartedAt.Time) < settling
	})
}

// daemonSetNode returns the node for which the DaemonSet controller created a pod.
func daemonSetNode(pod *corev1.Pod) string {
	if pod.Spec.Affinity == nil || pod.Spec.Affinity.NodeAffinity == nil || pod.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return ""
	}
	for _, term := range pod.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
		for _, field := range term.MatchFields {
			if field.Key == metav1.ObjectNameField && len(field.Values) == 1 {
				return field.Values[0]
			}
		}
	}
	return ""
}

// The method warnings returns the latest warning event of each pod in a namespace.
func (c *Client) warnings(ctx context.Context, namespace string) (map[string]string, error) {
	list, err := c.events.Events(namespace).List(ctx, metav1.ListOptions{
		FieldSelector: fields.Set{"involvedObject.kind": "Pod", "type": corev1.EventTypeWarning}.String(),
	})
	if err != nil {
		return nil, err
	}
	last, said := map[string]time.Time{}, map[string]string{}
	for _, e := range list.Items {
		pod, at := e.InvolvedObject.Name, e.LastTimestamp.Time
		if at.IsZero() {
			at = e.EventTime.Time
		}
		if said[pod] == "" || at.After(last[pod]) {
			last[pod], said[pod] = at, sandboxID.ReplaceAllString(e.Message, "")
		}
	}
	return said, nil
}

// lastLoggedError returns the last error that a pod's crashed container logged, or "" if the log is
// unavailable. If the container has restarted, it reads the previous log.
func (c *Client) lastLoggedError(ctx context.Context, pod *corev1.Pod) string {
	lines := int64(crashLines)
	ctx, cancel := context.WithTimeout(ctx, c.factor.Times(tryTimeout))
	defer cancel()
	running := slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return s.State.Running != nil })
	log, err := c.readLog(ctx, pod.Namespace, pod.Name, &corev1.PodLogOptions{Previous: running, TailLines: &lines})
	text := strings.TrimSpace(string(log))
	// If the kubelet can't find the log, it returns its own error message as the log text.
	if err != nil || text == "" || strings.HasPrefix(text, "unable to retrieve container logs") {
		return ""
	}
	complaints := fact.Complaints(strings.Split(text, "\n"))
	return "crashes: " + complaints[len(complaints)-1]
}

// readLog reads a pod's log, and retries once after a server error. An API server loads a renewed
// client certificate when it next connects to a kubelet. It then closes all of its connections to
// kubelets, including the new one, so that request fails.
func (c *Client) readLog(ctx context.Context, namespace, pod string, options *corev1.PodLogOptions) ([]byte, error) {
	if err := c.missingKubeletBinding(ctx); err != nil {
		return nil, err
	}
	result := c.pods.Pods(namespace).GetLogs(pod, options).Do(ctx)
	if apierrors.IsInternalError(result.Error()) {
		result = c.pods.Pods(namespace).GetLogs(pod, options).Do(ctx)
	}
	if err := result.Error(); err != nil { // unlike Raw's error, this has the server's message
		return nil, err
	}
	return result.Raw()
}
