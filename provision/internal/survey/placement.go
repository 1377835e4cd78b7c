// Package survey reads the user's objects in the whole cluster, for the plans that must know them:
// the maintenance of nodes, and the rollback of an upgrade.
package survey

import (
	"context"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	requests "k8s.io/component-helpers/resource"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// Placement answers a fact.KindPlacement query.
func Placement(ctx context.Context, c *cluster.Client) fact.Placement {
	r := &reader{volumes: map[string]*corev1.NodeSelector{}, budgets: map[string][]budget{}, leaders: map[string]bool{}}
	r.Time = time.Now()
	nodes, err := c.Nodes(ctx)
	for i := range nodes {
		r.addNode(&nodes[i])
	}
	if err == nil {
		err = each(ctx, c, "v1", "PersistentVolume", r.addVolume)
	}
	if err == nil {
		err = each(ctx, c, "policy/v1", "PodDisruptionBudget", r.addBudget)
	}
	if err == nil {
		err = each(ctx, c, "coordination.k8s.io/v1", "Lease", r.addLease)
	}
	if err == nil {
		r.services, err = readServices(ctx, c)
	}
	if err == nil {
		err = c.EachPod(ctx, "", "", r.addPod)
	}
	if err == nil {
		err = markNotRecreated(ctx, c, r.Pods)
	}
	if err == nil {
		r.HasIngress, err = hasIngress(ctx, c)
	}
	if err != nil {
		return fact.Placement{Err: err.Error()}
	}
	return r.Placement
}

func each[T any](ctx context.Context, c *cluster.Client, apiVersion, kind string, add func(*T)) error {
	return c.Each(ctx, cluster.Selection{APIVersion: apiVersion, Kind: kind}, func(found *unstructured.Unstructured) error {
		var object T
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(found.Object, &object); err != nil {
			return err
		}
		add(&object)
		return nil
	})
}

type reader struct {
	fact.Placement
	volumes  map[string]*corev1.NodeSelector // by the NAMESPACE/NAME of their claims
	budgets  map[string][]budget             // by namespace
	services *services
	leaders  map[string]bool // by the pod's NAMESPACE/NAME
}

type budget struct {
	*fact.Budget
	selector labels.Selector
	object   *policyv1.PodDisruptionBudget
}

func amounts(list corev1.ResourceList) fact.Amounts {
	all := make(fact.Amounts, len(list)+1)
	for name, quantity := range list {
		all[name] = quantity.MilliValue()
	}
	return all
}

func (r *reader) addNode(n *corev1.Node) {
	found := cluster.NodeFact(n)
	r.Nodes = append(r.Nodes, fact.PlacementNode{
		Name: n.Name, Labels: n.Labels, Allocatable: amounts(n.Status.Allocatable), Ready: found.Ready,
		Cordoned: found.Unschedulable && found.Cordon != resource.CordonForTurn,
		Taints:   slices.DeleteFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeUnschedulable }),
	})
}

func (r *reader) addVolume(v *corev1.PersistentVolume) {
	if claim, affinity := v.Spec.ClaimRef, v.Spec.NodeAffinity; claim != nil && affinity != nil && affinity.Required != nil && v.Status.Phase != corev1.VolumeReleased {
		r.volumes[claim.Namespace+"/"+claim.Name] = affinity.Required
	}
}

func (r *reader) addBudget(b *policyv1.PodDisruptionBudget) {
	if selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector); err == nil { // Kubernetes ignores a budget with an invalid selector
		r.budgets[b.Namespace] = append(r.budgets[b.Namespace], budget{&fact.Budget{Name: b.Name, Allowed: int(b.Status.DisruptionsAllowed)}, selector, b})
	}
}

// addLease relies on controller-runtime's names of holders: the pod's host name, "_" and a UUID.
func (r *reader) addLease(l *coordinationv1.Lease) {
	if holder := l.Spec.HolderIdentity; holder != nil {
		if pod, _, found := strings.Cut(*holder, "_"); found {
			r.leaders[l.Namespace+"/"+pod] = true
		}
	}
}

func (r *reader) addPod(pod *corev1.Pod) {
	if pod.DeletionTimestamp != nil {
		return
	}
	p := fact.PlacedPod{
		Name: pod.Namespace + "/" + pod.Name, Node: pod.Spec.NodeName, Ready: cluster.IsSteady(pod), Failing: cluster.IsFailing(pod), Started: pod.CreationTimestamp.Time,
		Requests: amounts(requests.PodRequests(pod, requests.PodResourcesOptions{})), NodeSelector: pod.Spec.NodeSelector, Tolerations: pod.Spec.Tolerations,
	}
	p.Workload, p.Role = cluster.WorkloadOf(pod)
	p.Primary, p.NamesNode = cluster.IsPrimary(pod), cluster.NamesItsNode(pod)
	p.Probed = slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return c.ReadinessProbe != nil || c.StartupProbe != nil })
	p.Services, p.Leads = r.services.of(pod), r.leaders[pod.Namespace+"/"+pod.Name]
	p.Requests[corev1.ResourcePods] = 1000
	if seconds := pod.Spec.TerminationGracePeriodSeconds; seconds != nil {
		p.Grace = time.Duration(*seconds) * time.Second
	}
	if pod.Status.StartTime != nil {
		p.Started = pod.Status.StartTime.Time
	}
	for _, v := range pod.Spec.Volumes {
		if claim := v.PersistentVolumeClaim; claim != nil && r.volumes[pod.Namespace+"/"+claim.ClaimName] != nil {
			p.Volumes = append(p.Volumes, r.volumes[pod.Namespace+"/"+claim.ClaimName])
		}
	}
	for _, b := range r.budgets[pod.Namespace] {
		if b.selector.Matches(labels.Set(pod.Labels)) {
			p.Budget, b.Managed = b.Budget, b.Managed || cluster.IsManagedBudget(b.object, pod)
		}
	}
	if a := pod.Spec.Affinity; a != nil && a.NodeAffinity != nil {
		p.NodeAffinity = a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	}
	if a := pod.Spec.Affinity; a != nil && a.PodAntiAffinity != nil {
		for _, term := range a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
			selector, err := metav1.LabelSelectorAsSelector(term.LabelSelector)
			if err == nil && selector.Matches(labels.Set(pod.Labels)) && (len(term.Namespaces) == 0 || slices.Contains(term.Namespaces, pod.Namespace)) {
				p.Apart = append(p.Apart, term.TopologyKey)
			}
		}
	}
	r.Pods = append(r.Pods, p)
}
