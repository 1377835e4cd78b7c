package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/kinstall/kinstall/plan/fact"
)

// findBudgets finds the pods that a PodDisruptionBudget currently protects from eviction. It stores
// the budget in the matching element of the slice "found".
func (c *Client) findBudgets(ctx context.Context, pods []corev1.Pod, found []fact.NodePod) error {
	budgets, err := listAs[policyv1.PodDisruptionBudget](ctx, c, policyv1.SchemeGroupVersion.WithResource("poddisruptionbudgets"), metav1.NamespaceAll, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("disruption budgets: %w", err)
	}
	for i := range pods {
		if at := slices.IndexFunc(found, func(p fact.NodePod) bool { return p.Namespace == pods[i].Namespace && p.Name == pods[i].Name }); at >= 0 {
			found[at].Budget, found[at].Refusal = blockingBudget(&pods[i], budgets)
		}
	}
	return nil
}

// blockingBudget returns the budget that forbids the eviction of a pod, or "". It follows the rules
// of Kubernetes' pkg/registry/core/pod/storage/eviction.go. A budget with an outdated status does not
// count, because its controller updates it before a drain begins.
func blockingBudget(pod *corev1.Pod, budgets []policyv1.PodDisruptionBudget) (string, fact.EvictionRefusal) {
	var names []string
	var b *policyv1.PodDisruptionBudget
	managed := false
	for i := range budgets {
		if budgets[i].Namespace != pod.Namespace {
			continue
		}
		if selector, err := metav1.LabelSelectorAsSelector(budgets[i].Spec.Selector); err == nil && selector.Matches(labels.Set(pod.Labels)) {
			b, names = &budgets[i], append(names, budgets[i].Name)
			managed = managed || IsManagedBudget(b, pod)
		}
	}
	if b == nil || pod.Status.Phase == corev1.PodPending {
		return "", 0
	}
	status, policy := b.Status, b.Spec.UnhealthyPodEvictionPolicy
	evictsUnready := policy != nil && *policy == policyv1.AlwaysAllow || status.DesiredHealthy > 0 && status.CurrentHealthy >= status.DesiredHealthy
	_, role := WorkloadOf(pod)
	switch name := strings.Join(names, ", "); {
	case len(names) == 1 && (!IsServing(pod) && evictsUnready || status.DisruptionsAllowed > 0 || status.ObservedGeneration < b.Generation):
		return "", 0
	case managed:
		return name, fact.BudgetManaged
	case len(names) > 1:
		return name, fact.BudgetsOverlap
	case status.ExpectedPods > status.DesiredHealthy || role == fact.Job: // a Job's pod ends by itself
		return name, fact.BudgetUsedUp
	}
	return b.Name, fact.BudgetTooStrict
}

// IsManagedBudget reports whether an operator may change a pod's budget during a drain. The budgets of
// Longhorn and of Zalando's operator have no owner, so the pod's owner and role count too.
func IsManagedBudget(b *policyv1.PodDisruptionBudget, pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return len(b.OwnerReferences) > 0 || IsPrimary(pod) || owner != nil && strings.Contains(owner.APIVersion, ".")
}
