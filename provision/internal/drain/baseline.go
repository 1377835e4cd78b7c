package drain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
)

// baselineAnnotation holds a node's baseline, as JSON.
const baselineAnnotation = "kinstall.io/awaits-recovery"

// baseline is what was healthy on a node before its maintenance.
type baseline struct {
	Time      time.Time  `json:"time"`
	Kubelet   string     `json:"kubelet,omitempty"` // its version
	Workloads []workload `json:"workloads,omitempty"`
	// Services holds the Services (NAMESPACE/NAME) that had an endpoint on the node, with its workload.
	Services map[string]workload `json:"services,omitempty"`
	// Resources holds the allocatable extended resources, such as GPUs.
	Resources map[corev1.ResourceName]int64 `json:"resources,omitempty"`
}

// workload is a workload that had a ready pod on the node.
type workload struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Namespace  string `json:"namespace"`
	Name       string `json:"name"`
	// Ready counts the ready pods in the cluster. If Local is true, only those on the node count.
	Ready int  `json:"ready"`
	Local bool `json:"local,omitempty"`
	// Template is the digest of the pod template, or "" if it is unknown.
	Template string `json:"template,omitempty"`
}

func (w workload) String() string {
	return cluster.Workload{Kind: w.Kind, Namespace: w.Namespace, Name: w.Name}.String()
}

// parseBaseline returns false for a baseline that is damaged or has expired.
func parseBaseline(text string) (*baseline, bool) {
	b := &baseline{}
	return b, json.Unmarshal([]byte(text), b) == nil && time.Since(b.Time) < fact.MaintenanceExpires
}

// record stores a node's baseline in its annotation.
func (m *Maintenance) record(ctx context.Context, c *cluster.Client, name string) error {
	node, _ := m.Delta.Observed.Cluster.Node(name)
	b := baseline{Time: time.Now().UTC().Truncate(time.Second), Kubelet: node.Kubelet}
	var err error
	if b.Resources, err = extendedResources(ctx, c, name); err != nil {
		return err
	}
	if b.Workloads, err = workloadsOn(ctx, c, name); err != nil {
		return err
	}
	if node.Unschedulable && node.Cordon != resource.CordonForTurn {
		// The node stays cordoned, so a pod that has no other node does not come back.
		b.Workloads = slices.DeleteFunc(b.Workloads, func(w workload) bool {
			return slices.ContainsFunc(m.Delta.Workloads, func(e plan.WorkloadEffect) bool { return e.Stranded && e.Workload == w.String() })
		})
	}
	b.ignore(m.Protection().WasFailing)
	ready, err := countReady(ctx, c, b.Workloads, func(w workload, pod *corev1.Pod) bool { return countsFor(name)(w, pod) && !cluster.IsCrashing(pod) })
	if err != nil {
		return err
	}
	for i, w := range b.Workloads {
		// The next drain must not cost a StatefulSet its majority, so the run also waits for a redeployed one.
		if b.Workloads[i].Ready = ready[w.String()]; w.Kind != "StatefulSet" || ready[w.String()] == 1 {
			owner, _ := w.read(ctx, c) // after an error, it waits too
			b.Workloads[i].Template = templateOf(owner)
		}
	}
	if b.Services, err = servicesOn(ctx, c, name, b.Workloads); err != nil {
		return err
	}
	text, err := json.Marshal(b)
	if err != nil {
		return err
	}
	return c.Annotate(ctx, name, baselineAnnotation, string(text))
}

// recovered returns an error that names what has not recovered. It forgets the workloads that have
// recovered, so that later calls read less.
func (b *baseline) recovered(ctx context.Context, c *cluster.Client, node string, excuse func(workload, reason string)) error {
	ready, err := countReady(ctx, c, b.Workloads, countsFor(node))
	if err != nil {
		return err
	}
	var missing []string
	b.Workloads = slices.DeleteFunc(b.Workloads, func(w workload) bool {
		now := ready[w.String()]
		done := now
		if done < w.Ready {
			done += w.completed(ctx, c)
		}
		if done >= w.Ready {
			return true
		}
		if done >= w.desired(ctx, c) {
			excuse(w.String(), endpoints.ChangedByOwner)
			return true
		}
		missing = append(missing, fmt.Sprintf("%s has %d of %d ready pods", w, now, w.Ready))
		return false
	})
	if len(missing) == 0 {
		if missing, err = b.missingServices(ctx, c); err != nil {
			return err
		}
	}
	found, err := extendedResources(ctx, c, node)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(b.Resources)) {
		if found[name] < b.Resources[name] {
			missing = append(missing, fmt.Sprintf("the node has %d of %d %s", found[name], b.Resources[name], name))
		}
	}
	if len(missing) > 0 {
		return errors.New(strings.Join(missing, "; "))
	}
	return nil
}

// missingServices describes the Services that have no ready endpoint, and forgets the others.
func (b *baseline) missingServices(ctx context.Context, c *cluster.Client) (missing []string, err error) {
	listed, err := endpoints.List(ctx, c, "")
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(b.Services)) {
		w := b.Services[name]
		if endpoints.IsUp(listed, name) || endpoints.IsDeleted(ctx, c, name) || w.desired(ctx, c) <= w.completed(ctx, c) {
			delete(b.Services, name)
		} else {
			missing = append(missing, endpoints.Subject(name)+" has no ready endpoint")
		}
	}
	return missing, nil
}

// pending returns the workloads that have not recovered, or else the Services.
func (b *baseline) pending() (subjects []string) {
	for _, w := range b.Workloads {
		subjects = append(subjects, w.String())
	}
	for name := range b.Services {
		if len(b.Workloads) == 0 {
			subjects = append(subjects, endpoints.Subject(name))
		}
	}
	return subjects
}

// ignore forgets the selected workloads and Services, and the Services of those workloads.
func (b *baseline) ignore(selects func(subject string) bool) {
	b.Workloads = slices.DeleteFunc(b.Workloads, func(w workload) bool { return selects(w.String()) })
	maps.DeleteFunc(b.Services, func(name string, w workload) bool { return selects(endpoints.Subject(name)) || selects(w.String()) })
}

// completed counts the pods that have finished their work. A custom resource can be a Job of a kind
// that kinstall does not know.
func (w workload) completed(ctx context.Context, c *cluster.Client) (n int) {
	if !strings.Contains(w.APIVersion, ".") {
		return 0
	}
	_ = c.Each(ctx, cluster.Selection{APIVersion: "v1", Kind: "Pod", Namespace: w.Namespace}, func(found *unstructured.Unstructured) error { // after an error, the wait continues
		var pod corev1.Pod
		err := runtime.DefaultUnstructuredConverter.FromUnstructured(found.Object, &pod)
		if name, _ := cluster.WorkloadOf(&pod); name == w.String() && pod.DeletionTimestamp == nil && pod.Status.Phase == corev1.PodSucceeded && pod.Spec.RestartPolicy != corev1.RestartPolicyAlways {
			n++
		}
		return err
	})
	return n
}

// desired returns how many pods with the recorded template the workload wants now, because its owner
// may have scaled, redeployed or deleted it. It returns the previous number if it can't tell.
func (w workload) desired(ctx context.Context, c *cluster.Client) int {
	owner, err := w.read(ctx, c)
	if err != nil {
		return w.Ready
	}
	if owner == nil || owner.GetDeletionTimestamp() != nil || w.Template != "" && w.Template != templateOf(owner) || endpoints.IsNamespaceDeleted(ctx, c, w.Namespace) {
		return 0
	}
	if replicas, set, _ := unstructured.NestedInt64(owner.Object, "spec", "replicas"); set {
		return int(replicas)
	}
	return w.Ready
}

func (w workload) read(ctx context.Context, c *cluster.Client) (*unstructured.Unstructured, error) {
	return c.One(ctx, cluster.Selection{APIVersion: w.APIVersion, Kind: w.Kind, Namespace: w.Namespace, Name: w.Name})
}

func templateOf(owner *unstructured.Unstructured) string {
	if owner == nil {
		return ""
	}
	template, _, _ := unstructured.NestedFieldNoCopy(owner.Object, "spec", "template")
	text, _ := json.Marshal(template) // it was decoded from JSON
	return resource.SHA256(text)[:12]
}

// workloadsOn returns the workloads that have a ready pod on a node, except Jobs.
func workloadsOn(ctx context.Context, c *cluster.Client, node string) (all []workload, err error) {
	err = c.EachPod(ctx, "", node, func(pod *corev1.Pod) {
		owner := cluster.OwnerOf(pod)
		_, role := cluster.WorkloadOf(pod)
		w := workload{APIVersion: owner.APIVersion, Kind: owner.Kind, Namespace: pod.Namespace, Name: owner.Name, Local: role == fact.NodeOnly}
		helper := owner.Kind == "Pod" && owner.Name != pod.Name // it does not return under this owner
		if role != fact.Job && !helper && cluster.IsSteady(pod) && !slices.Contains(all, w) {
			all = append(all, w)
		}
	})
	return all, err
}

// servicesOn returns the Services that have a pod of one of the workloads as a ready endpoint on a node.
func servicesOn(ctx context.Context, c *cluster.Client, node string, workloads []workload) (map[string]workload, error) {
	owners, services := map[string]workload{}, map[string]workload{}
	if err := c.EachPod(ctx, "", node, func(pod *corev1.Pod) {
		name, _ := cluster.WorkloadOf(pod)
		if i := slices.IndexFunc(workloads, func(w workload) bool { return w.String() == name }); i >= 0 {
			owners[pod.Namespace+"/"+pod.Name] = workloads[i]
		}
	}); err != nil {
		return nil, err
	}
	listed, err := endpoints.List(ctx, c, "")
	for name, all := range listed {
		for _, e := range all {
			if w, found := owners[path.Join(path.Dir(name), e.Pod)]; found && e.Ready {
				services[name] = w
			}
		}
	}
	return services, err
}

func countsFor(node string) func(workload, *corev1.Pod) bool {
	return func(w workload, pod *corev1.Pod) bool { return !w.Local || pod.Spec.NodeName == node }
}

// countReady returns the number of ready pods that count for each workload.
func countReady(ctx context.Context, c *cluster.Client, workloads []workload, counts func(workload, *corev1.Pod) bool) (map[string]int, error) {
	ready, byName, namespaces := map[string]int{}, map[string]workload{}, map[string]bool{}
	for _, w := range workloads {
		byName[w.String()], namespaces[w.Namespace] = w, true
	}
	for namespace := range namespaces {
		err := c.EachPod(ctx, namespace, "", func(pod *corev1.Pod) {
			name, _ := cluster.WorkloadOf(pod)
			if owner := metav1.GetControllerOf(pod); owner != nil && byName[name] == (workload{}) { // older baselines name the ReplicaSet of an Argo Rollout
				name = workload{Kind: owner.Kind, Namespace: namespace, Name: owner.Name}.String()
			}
			if w, wanted := byName[name]; wanted && cluster.IsServing(pod) && counts(w, pod) {
				ready[name]++
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return ready, nil
}

// extendedResources returns the resources of a node that device plugins provide.
func extendedResources(ctx context.Context, c *cluster.Client, node string) (map[corev1.ResourceName]int64, error) {
	found := map[corev1.ResourceName]int64{}
	return found, c.Each(ctx, cluster.Selection{APIVersion: "v1", Kind: "Node", Name: node}, func(n *unstructured.Unstructured) error {
		allocatable, _, err := unstructured.NestedStringMap(n.Object, "status", "allocatable")
		for name, text := range allocatable {
			if amount, invalid := quantity.ParseQuantity(text); invalid == nil && strings.Contains(name, "/") {
				found[corev1.ResourceName(name)] = amount.Value()
			}
		}
		return err
	})
}
