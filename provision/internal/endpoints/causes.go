package endpoints

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kinstall/kinstall/provision/cluster"
)

// The reasons for which a run does not answer for a workload.
const (
	ChangedByOwner = "was scaled, redeployed or deleted by its owner"
	crashLooping   = "is crash-looping"
)

// An origin says where a pod came from. The pod may be gone when its Service's outage is noticed.
type origin struct {
	workload          string
	owner, controller cluster.Selection // such as a Deployment and its ReplicaSet
	revision          string            // of a StatefulSet's or DaemonSet's pod
}

func originOf(pod *corev1.Pod) origin {
	selection := func(r metav1.OwnerReference) cluster.Selection {
		return cluster.Selection{APIVersion: r.APIVersion, Kind: r.Kind, Namespace: pod.Namespace, Name: r.Name}
	}
	o := origin{revision: cmp.Or(pod.Labels["pod-template-generation"], pod.Labels[appsv1.ControllerRevisionHashLabelKey])}
	o.workload, _ = cluster.WorkloadOf(pod)
	if controller := metav1.GetControllerOf(pod); controller != nil && controller.Kind != "Node" {
		o.owner, o.controller = selection(cluster.OwnerOf(pod)), selection(*controller)
	}
	return o
}

// unwanted reports whether the pod's controller wants no pod of its revision any more. If the run
// restarts the workloads itself, a new revision does not count.
func (w *Watcher) unwanted(ctx context.Context, o origin) bool {
	if o.controller.Name == "" {
		return false
	}
	if w.restarting.Load() {
		o.controller, o.revision = o.owner, ""
	}
	found, err := w.client.One(ctx, o.controller)
	if err != nil || found == nil || found.GetDeletionTimestamp() != nil {
		return err == nil
	}
	replicas, scalable, _ := unstructured.NestedInt64(found.Object, "spec", "replicas")
	strategy, _, _ := unstructured.NestedString(found.Object, "spec", "updateStrategy", "type")
	partition, _, _ := unstructured.NestedInt64(found.Object, "spec", "updateStrategy", "rollingUpdate", "partition")
	revision, _, _ := unstructured.NestedString(found.Object, "status", "updateRevision")
	revision = cmp.Or(revision, found.GetAnnotations()[appsv1.DeprecatedTemplateGeneration], o.revision)
	edited := found.GetGeneration() != w.generations[found.GetUID()] // an earlier update may be stuck
	return scalable && replicas == 0 || edited && strategy == "RollingUpdate" && partition == 0 && o.revision != "" && revision != o.revision
}

// IsNamespaceDeleted reports whether the API confirms that a namespace is terminating or gone. Such a
// namespace loses its pods before their controllers.
func IsNamespaceDeleted(ctx context.Context, c *cluster.Client, namespace string) bool {
	found, err := c.One(ctx, cluster.Selection{APIVersion: "v1", Kind: "Namespace", Name: namespace})
	return err == nil && (found == nil || found.GetDeletionTimestamp() != nil)
}

// readOrigins reads the pods and controllers that exist when the watch begins.
func (w *Watcher) readOrigins(ctx context.Context) error {
	w.generations = map[types.UID]int64{}
	err := w.client.EachPod(ctx, "", "", func(pod *corev1.Pod) { w.origins.Store(podName{pod.Namespace, pod.Name, pod.UID}, originOf(pod)) })
	for _, kind := range []string{"StatefulSet", "DaemonSet"} {
		err = cmp.Or(err, w.client.Each(ctx, cluster.Selection{APIVersion: "apps/v1", Kind: kind}, func(o *unstructured.Unstructured) error {
			w.generations[o.GetUID()] = o.GetGeneration()
			return nil
		}))
	}
	return err
}

// learn records the origins of a Service's new ready pods.
func (w *Watcher) learn(ctx context.Context, service string, endpoints []Endpoint) {
	for _, name := range readyPods(service, endpoints) {
		if _, known := w.origins.Load(name); known {
			continue
		}
		if pod := w.readPod(ctx, name); pod != nil {
			w.origins.Store(name, originOf(pod))
		}
	}
}

// A podName identifies a pod. The pods of a StatefulSet reuse their names.
type podName struct {
	namespace, name string
	uid             types.UID
}

func readyPods(service string, endpoints []Endpoint) (pods []podName) {
	for _, e := range endpoints {
		if e.Ready {
			pods = append(pods, podName{path.Dir(service), e.Pod, e.uid})
		}
	}
	return pods
}

// readPod returns nil if the pod can't be read.
func (w *Watcher) readPod(ctx context.Context, name podName) *corev1.Pod {
	var pod corev1.Pod
	found, _ := w.client.One(ctx, cluster.Selection{APIVersion: "v1", Kind: "Pod", Namespace: name.namespace, Name: name.name})
	if found == nil || runtime.DefaultUnstructuredConverter.FromUnstructured(found.Object, &pod) != nil {
		return nil
	}
	return &pod
}

// excused reports whether the last pods of a Service would have stopped without the run. Without such
// evidence, the run answers for the outage.
func (w *Watcher) excused(ctx context.Context, last []podName) bool {
	reasons := map[string]string{}
	for _, name := range last {
		known, _ := w.origins.Load(name)
		switch o, _ := known.(origin); {
		case w.unwanted(ctx, o), IsNamespaceDeleted(ctx, w.client, name.namespace):
			reasons[o.workload] = ChangedByOwner
		case !w.limits.WasReady(o.workload) && hasCrashed(w.readPod(ctx, name)): // one that worked may crash because of the run
			reasons[o.workload] = crashLooping
		default:
			return false
		}
	}
	for workload, reason := range reasons {
		w.Excuse(workload, reason)
	}
	return true
}

func hasCrashed(pod *corev1.Pod) bool {
	return pod != nil && (cluster.IsCrashing(pod) || pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool {
		run := cmp.Or(s.State.Terminated, s.LastTerminationState.Terminated)
		return run != nil && run.Reason != "Unknown" && time.Since(run.FinishedAt.Time) < time.Minute
	}))
}

// Excuse says once why the run does not wait for a workload.
func (w *Watcher) Excuse(workload, reason string) {
	if w == nil {
		return
	}
	if _, named := w.named.LoadOrStore(workload, true); !named {
		w.log(workload + " " + reason + ", so the run does not wait for it")
	}
}

// Reconsider ends the outages of the Services whose owners no longer want their pods.
func (w *Watcher) Reconsider(ctx context.Context) {
	down := map[*service][]podName{}
	w.each(func(_ string, s *service) {
		if !s.since.IsZero() {
			down[s] = s.last
		}
	})
	maps.DeleteFunc(down, func(_ *service, last []podName) bool { return !w.excused(ctx, last) })
	w.each(func(_ string, s *service) {
		if down[s] != nil && !s.since.IsZero() {
			s.endOutage()
		}
	})
}
