package drain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// baselineAnnotation holds a node's baseline, as JSON.
const baselineAnnotation = "kinstall.io/awaits-recovery"

// baseline is what was healthy on a node before its maintenance.
type baseline struct {
	Time      time.Time  `json:"time"`
	Workloads []workload `json:"workloads,omitempty"`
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
	b := baseline{Time: time.Now().UTC().Truncate(time.Second)}
	var err error
	if b.Resources, err = extendedResources(ctx, c, name); err != nil {
		return err
	}
	if b.Workloads, err = workloadsOn(ctx, c, name); err != nil {
		return err
	}
	if node, _ := m.Delta.Observed.Cluster.Node(name); node.Unschedulable && node.Cordon != resource.CordonForTurn {
		// The node stays cordoned, so a pod that has no other node does not come back.
		b.Workloads = slices.DeleteFunc(b.Workloads, func(w workload) bool {
			return slices.ContainsFunc(m.Delta.Workloads, func(e plan.WorkloadEffect) bool { return e.Stranded && e.Workload == w.String() })
		})
	}
	ready, err := countReady(ctx, c, b.Workloads, countsFor(name))
	if err != nil {
		return err
	}
	for i, w := range b.Workloads {
		b.Workloads[i].Ready = ready[w.String()]
	}
	text, err := json.Marshal(b)
	if err != nil {
		return err
	}
	return c.Annotate(ctx, name, baselineAnnotation, string(text))
}

// recovered returns an error that names what has not recovered. It forgets the workloads that have
// recovered, so that later calls read less.
func (b *baseline) recovered(ctx context.Context, c *cluster.Client, node string) error {
	ready, err := countReady(ctx, c, b.Workloads, countsFor(node))
	if err != nil {
		return err
	}
	var missing []string
	b.Workloads = slices.DeleteFunc(b.Workloads, func(w workload) bool {
		now := ready[w.String()]
		if now >= w.Ready || now >= w.desired(ctx, c) {
			return true
		}
		missing = append(missing, fmt.Sprintf("%s has %d of %d ready pods", w, now, w.Ready))
		return false
	})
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

// desired returns how many pods the workload wants now, because it may have been scaled down or
// deleted. It returns the previous number if it can't tell.
func (w workload) desired(ctx context.Context, c *cluster.Client) int {
	want := 0
	err := c.Each(ctx, cluster.Selection{APIVersion: w.APIVersion, Kind: w.Kind, Namespace: w.Namespace, Name: w.Name}, func(owner *unstructured.Unstructured) error {
		if replicas, set, _ := unstructured.NestedInt64(owner.Object, "spec", "replicas"); set {
			want = int(replicas)
		} else {
			want = w.Ready
		}
		return nil
	})
	if err != nil {
		return w.Ready
	}
	return want
}

// workloadsOn returns the workloads that have a ready pod on a node, except Jobs.
func workloadsOn(ctx context.Context, c *cluster.Client, node string) (all []workload, err error) {
	err = c.EachPod(ctx, "", node, func(pod *corev1.Pod) {
		owner := cluster.OwnerOf(pod)
		_, role := cluster.WorkloadOf(pod)
		w := workload{APIVersion: owner.APIVersion, Kind: owner.Kind, Namespace: pod.Namespace, Name: owner.Name, Local: role == fact.NodeOnly}
		if role != fact.Job && cluster.IsServing(pod) && !slices.Contains(all, w) {
			all = append(all, w)
		}
	})
	return all, err
}

func countsFor(node string) func(workload, string) bool {
	return func(w workload, on string) bool { return !w.Local || on == node }
}

// countReady returns the number of ready pods of each workload, on the nodes that count for it.
func countReady(ctx context.Context, c *cluster.Client, workloads []workload, counts func(w workload, node string) bool) (map[string]int, error) {
	ready, byName, namespaces := map[string]int{}, map[string]workload{}, map[string]bool{}
	for _, w := range workloads {
		byName[w.String()], namespaces[w.Namespace] = w, true
	}
	for namespace := range namespaces {
		err := c.EachPod(ctx, namespace, "", func(pod *corev1.Pod) {
			name, _ := cluster.WorkloadOf(pod)
			if w, wanted := byName[name]; wanted && cluster.IsServing(pod) && counts(w, pod.Spec.NodeName) {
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
