package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
)

const (
	// drainInterval is the polling interval during a drain.
	drainInterval = time.Second
	// parallelEvictions limits how many pods are evicted concurrently.
	parallelEvictions = 8
	// evictTimeout limits one eviction request.
	evictTimeout = 30 * time.Second
)

// DrainError reports an unfinished drain and the pods that it was waiting for.
type DrainError struct {
	Node string
	// Waiting lists each remaining pod with the reason, for example "default/web-1: the disruption
	// budget web needs 2 healthy pods and has 2 currently".
	Waiting []string
	Err     error // why the drain was abandoned
	budget  bool  // a disruption budget blocked an eviction
	// Kept names the workloads and Services that needed one of the remaining pods.
	Kept []string
}

func (e *DrainError) Error() string {
	text := fmt.Sprintf("node %s was not drained: %v", e.Node, e.Err)
	if len(e.Waiting) > 0 {
		text += "; it waited for " + few(e.Waiting, "; ")
	}
	return text
}

func (e *DrainError) Unwrap() error { return e.Err }

// Hint tells the user what to do.
func (e *DrainError) Hint() string {
	if e.budget {
		return "add a replica, repair the budget's other pods, or relax the budget. Then run the same command again; drain_timeout in the rollout block allows more time"
	}
	if len(e.Kept) > 0 {
		return LastReplicaHint
	}
	if slices.ContainsFunc(e.Waiting, func(line string) bool { return strings.HasSuffix(line, terminatingReason) }) {
		return "run the same command again to keep waiting; drain_timeout in the rollout block allows more time. If a pod stays terminating, check its grace period, its finalizers and its node's kubelet"
	}
	return ""
}

// LastReplicaHint is the hint for a run that stops instead of causing an outage.
const LastReplicaHint = "when another replica is ready, run the same command again; drain_timeout in the rollout block allows more time. To accept the outage, delete the pod with kubectl delete pod"

// The function "few" joins the first five texts and counts the rest.
func few(texts []string, separator string) string {
	const most = 5
	if len(texts) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(texts[:most], separator), len(texts)-most)
	}
	return strings.Join(texts, separator)
}

// The function evictable reports whether a drain should evict a pod. A drain skips:
//   - mirror pods, because the kubelet runs them from manifest files
//   - DaemonSet pods, because they would be recreated on the cordoned node
//   - pods that have already terminated
func evictable(pod *corev1.Pod) bool {
	_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
	owner := metav1.GetControllerOf(pod)
	return !mirror && !terminated(pod) && (owner == nil || owner.Kind != "DaemonSet")
}

func terminated(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

// toleratesCordon reports whether a pod can be scheduled on a cordoned node. If such a pod is
// evicted, its replacement may be scheduled on the same node.
func toleratesCordon(pod *corev1.Pod) bool {
	taint := corev1.Taint{Key: corev1.TaintNodeUnschedulable, Effect: corev1.TaintEffectNoSchedule}
	return slices.ContainsFunc(pod.Spec.Tolerations, func(t corev1.Toleration) bool { return t.ToleratesTaint(klog.Logger{}, &taint, false) })
}

// NamesItsNode reports whether a pod's controller has set its nodeName, which bypasses the scheduler
// and the cordon. The scheduler's binding adds no managed field.
func NamesItsNode(pod *corev1.Pod) bool {
	return metav1.GetControllerOf(pod) != nil && slices.ContainsFunc(pod.ManagedFields, func(m metav1.ManagedFieldsEntry) bool {
		return m.Subresource == "" && m.FieldsV1 != nil && strings.Contains(m.FieldsV1.GetRawString(), `"f:nodeName"`)
	})
}

// podFact extracts the fields of a pod that a plan needs.
func podFact(pod *corev1.Pod) fact.NodePod {
	return fact.NodePod{
		Namespace: pod.Namespace, Name: pod.Name,
		IgnoresCordon: toleratesCordon(pod) || NamesItsNode(pod),
		Failing:       IsFailing(pod),
		Bare:          metav1.GetControllerOf(pod) == nil,
		EmptyDir:      slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.EmptyDir != nil }),
		HostPort: slices.ContainsFunc(slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers), func(c corev1.Container) bool {
			return slices.ContainsFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.HostPort != 0 })
		}),
	}
}

// podsOn lists the pods on a node, sorted by name.
func (c *Client) podsOn(ctx context.Context, node string) ([]corev1.Pod, error) {
	list, err := c.pods.Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node).String()})
	if err != nil {
		return nil, fmt.Errorf("pods on node %s: %w", node, err)
	}
	slices.SortFunc(list.Items, func(a, b corev1.Pod) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	})
	return list.Items, nil
}

// observePods sets a node's Pods and Networked. Both omit the pods that are already terminating.
func (c *Client) observePods(ctx context.Context, name string, node *fact.Node) error {
	pods, err := c.podsOn(ctx, name)
	for i := range pods {
		pod := &pods[i]
		if pod.DeletionTimestamp != nil || terminated(pod) {
			continue
		}
		if evictable(pod) {
			node.Pods = append(node.Pods, podFact(pod))
		}
		if !pod.Spec.HostNetwork {
			node.Networked = append(node.Networked, podFact(pod))
		}
	}
	if err != nil || len(node.Pods) == 0 {
		return err
	}
	return c.findBudgets(ctx, pods, node.Pods)
}

// BarePodsError reports pods that no controller would recreate on another node.
type BarePodsError struct {
	Node string
	Pods []string // "default/web"
}

func (e *BarePodsError) Error() string {
	return fmt.Sprintf("node %s can't be drained: no controller would recreate these pods on another node: %s", e.Node, few(e.Pods, "; "))
}

// Hint tells the user what to do.
func (e *BarePodsError) Hint() string {
	return "run them from a Deployment, StatefulSet or Job. Or delete them with kubectl delete pod; nothing recreates them, and their emptyDir data is lost"
}

// Drain evicts the pods of a cordoned node and waits until they have terminated. If a disruption
// budget forbids an eviction, Drain retries until ctx is done. It sends progress messages to the
// report callback.
//
// If the node has pods without a controller, Drain evicts nothing and returns a *BarePodsError. Any
// other failure is a *DrainError.
func (c *Client) Drain(ctx context.Context, node string, report func(string)) error {
	d := drain{client: c, node: node, report: report}
	return d.run(ctx)
}

func (d *drain) run(ctx context.Context) error {
	for {
		done, err := d.evictPods(ctx)
		switch {
		case done:
			return nil
		case ctx.Err() != nil:
			return d.failed(context.Cause(ctx))
		case err != nil && !transient(err):
			return d.failed(err)
		}
		timer := time.NewTimer(drainInterval)
		select {
		case <-ctx.Done():
			timer.Stop()
			return d.failed(context.Cause(ctx))
		case <-timer.C:
		}
	}
}

// drain is the state of a running drain.
type drain struct {
	client     *Client
	node       string
	report     func(string)
	first      map[types.UID]bool // pods that were on the node at the first poll; nil until then
	waiting    []string           // remaining pods at the last complete poll
	budget     bool               // a disruption budget blocked an eviction in that poll
	kept       []string           // see DrainError.Kept
	staying    []types.UID        // see Guard.Broken and Guard.Stay
	guard      Guard
	replicated map[string]bool // the workloads that have had several pods during the drain
}

func (d *drain) stays(pod corev1.Pod) bool {
	return slices.Contains(d.guard.Stay, podFact(&pod).String())
}

func (d *drain) failed(err error) error {
	if bare := (*BarePodsError)(nil); errors.As(err, &bare) {
		return bare
	}
	return &DrainError{Node: d.node, Waiting: d.waiting, Err: err, budget: d.budget, Kept: d.kept}
}

// evictPods evicts the node's pods and reports whether none is left.
func (d *drain) evictPods(ctx context.Context) (done bool, err error) {
	pods, err := d.client.podsOn(ctx, d.node)
	pods = slices.DeleteFunc(pods, func(pod corev1.Pod) bool {
		return !evictable(&pod) || slices.Contains(d.staying, pod.UID) || slices.Contains(d.guard.Ignore, podFact(&pod).String())
	})
	if err != nil {
		return false, err
	}
	if d.first == nil {
		d.first = map[types.UID]bool{}
		for _, pod := range pods {
			d.first[pod.UID] = true
		}
	}
	pods = slices.DeleteFunc(pods, func(pod corev1.Pod) bool { return !d.first[pod.UID] && podFact(&pod).IgnoresCordon })
	var bare []string
	for i := range pods {
		if pod := podFact(&pods[i]); pod.Bare && pods[i].DeletionTimestamp == nil {
			bare = append(bare, pod.String())
		}
	}
	if len(bare) > 0 {
		return false, &BarePodsError{d.node, bare}
	}
	if len(pods) == 0 {
		return true, nil
	}
	if others := slices.DeleteFunc(slices.Clone(pods), d.stays); len(others) > 0 { // a dry run does not use up a budget
		pods = others
	}
	if d.guard.Keep != nil { // two drains must not each evict a pod because the other one's pod is ready
		d.client.evicting.Lock()
		defer d.client.evicting.Unlock()
	}
	spared, kept, err := d.lastReplicas(ctx, pods)
	if err == nil && d.guard.Check != nil {
		err = d.guard.Check(ctx, kept)
	}
	if err != nil {
		return false, err
	}
	reasons, budgets := make([]string, len(pods)), make([]bool, len(pods))
	var group panics.Group
	group.SetLimit(parallelEvictions)
	for i, pod := range pods {
		if pod.DeletionTimestamp != nil {
			reasons[i] = terminatingReason
			continue
		}
		if reasons[i] = spared[pod.UID]; reasons[i] != "" {
			continue
		}
		group.Go(func() (err error) {
			reasons[i], budgets[i], err = d.client.evict(ctx, pod, d.stays(pod))
			return err
		})
	}
	err = group.Wait()
	if ctx.Err() != nil {
		return false, ctx.Err() // keep the result of the last complete poll
	}
	for i := range pods {
		if reasons[i] == dryRunReason || budgets[i] && !IsServing(&pods[i]) && slices.Contains(d.guard.Broken, podFact(&pods[i]).String()) {
			reasons[i], budgets[i], d.staying = "", false, append(d.staying, pods[i].UID)
		}
	}
	d.waiting, d.budget, d.kept = nil, slices.Contains(budgets, true), kept
	// Messages name only a few pods, so the pods that hold up the others come first.
	var terminating, deferred []string
	for i, pod := range pods {
		switch line := pod.Namespace + "/" + pod.Name + ": " + reasons[i]; {
		case reasons[i] == terminatingReason:
			terminating = append(terminating, line)
		case strings.HasPrefix(reasons[i], deferredReason):
			deferred = append(deferred, line)
		case reasons[i] != "":
			d.waiting = append(d.waiting, line)
		}
	}
	d.waiting = slices.Concat(d.waiting, terminating, deferred)
	if others := len(d.waiting) - 1; others > 0 {
		d.report("waiting for " + d.waiting[0] + " (and " + english.Count(others, "other pod") + ")")
	} else if others == 0 {
		d.report("waiting for " + d.waiting[0])
	}
	return false, err
}

// The wait reasons for a terminating pod, for a pod that is evicted after all others, and after a dry run.
const (
	terminatingReason = "it is terminating"
	deferredReason    = "the other pods may need "
	dryRunReason      = "it could be evicted"
)

// evict requests a pod's eviction and returns the reason to keep waiting, or "" if the pod is gone.
// It also reports whether that reason is a disruption budget.
func (c *Client) evict(ctx context.Context, pod corev1.Pod, dryRun bool) (waiting string, budget bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.factor.Times(evictTimeout))
	defer cancel()
	eviction := &policyv1.Eviction{
		ObjectMeta:    metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name},
		DeleteOptions: &metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID))},
	}
	if dryRun {
		eviction.DeleteOptions.DryRun = []string{metav1.DryRunAll}
	}
	// This request is equivalent to client-go's EvictV1, but disables automatic retries. The
	// retries would hide the message that explains which disruption budget blocks the eviction.
	err = c.core.Post().Namespace(pod.Namespace).Resource("pods").Name(pod.Name).SubResource("eviction").MaxRetries(0).Body(eviction).Do(ctx).Error()
	switch {
	case err == nil && dryRun:
		return dryRunReason, false, nil
	case err == nil:
		return terminatingReason, false, nil
	case apierrors.IsNotFound(err), apierrors.IsConflict(err): // the pod is gone, or a new pod has its name
		return "", false, nil
	case apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return "its namespace is being deleted", false, nil
	case apierrors.IsTooManyRequests(err), apierrors.IsForbidden(err):
		// The API server returns Forbidden if it can't evaluate the disruption budget.
		return evictionRefusal(err), apierrors.HasStatusCause(err, policyv1.DisruptionBudgetCause), nil
	case strings.Contains(err.Error(), "more than one PodDisruptionBudget"): // an operator may be replacing one
		return "several disruption budgets select it; delete all but one", false, nil
	}
	return err.Error(), false, fmt.Errorf("evict %s/%s: %w", pod.Namespace, pod.Name, err)
}

// evictionRefusal returns the API server's reason for refusing an eviction. The disruption budget's
// message is in the status details.
func evictionRefusal(err error) string {
	if cause, ok := apierrors.StatusCause(err, policyv1.DisruptionBudgetCause); ok && cause.Message != "" {
		return lowerFirst(cause.Message)
	}
	return lowerFirst(err.Error())
}

func lowerFirst(text string) string {
	if text == "" {
		return text
	}
	return strings.ToLower(text[:1]) + text[1:]
}
