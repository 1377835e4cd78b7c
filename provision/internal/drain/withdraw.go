package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// shortestGrace is the time in which proxies and load balancers react.
const shortestGrace = 5 * time.Second

// Withdraw takes a node out of external load balancers and its pods out of their Services, and lets
// them finish their requests. StartKubelet and an uncordon undo it.
//
// A DaemonSet would replace an evicted pod at once. Withdraw therefore stops the kubelet, and marks
// the pods as not ready, as Kubernetes does when it has lost a node. The containers keep running.
func Withdraw(ctx context.Context, s *step.Session, node string, report func(string)) error {
	report(Topic + "taking its remaining pods out of their Services")
	if len(s.Fleet.Inventory.Nodes())+len(s.Delta.Leaving) > 1 { // else a load balancer has no other node
		if err := s.Patch(ctx, func(ctx context.Context, c *cluster.Client) error { return c.Exclude(ctx, node) }); err != nil {
			return err
		}
	}
	if err := controlKubelet(ctx, s, node, "stop"); err != nil {
		return err
	}
	w := withdrawal{node: node, grace: shortestGrace, ignored: s.Protection().Ignores}
	if err := await(ctx, s, s.Fleet.Scaled(step.PatchTimeout), "cluster.timeout_factor", report, w.try); err != nil {
		return errors.Join(&Error{fmt.Errorf("the pods on %s did not leave their Services: %w", node, err),
			"`kinstall status` shows whether the controller manager works. " + acceptHint(w.stale)}, StartKubelet(ctx, s, node))
	}
	for left := w.grace; left > 0; left -= time.Second {
		report(fmt.Sprintf("%sits pods have %s to finish their requests", Topic, left))
		time.Sleep(time.Second)
	}
	return nil
}

// StartKubelet starts a node's kubelet, which reports the real readiness of its pods again.
func StartKubelet(ctx context.Context, s *step.Session, node string) error {
	return controlKubelet(ctx, s, node, "start")
}

func controlKubelet(ctx context.Context, s *step.Session, node, verb string) error {
	m, err := s.Fleet.Connect(ctx, node)
	if err != nil {
		return err
	}
	return m.Script(ctx, verb+" the kubelet", "systemctl "+verb+" -- "+shell.Quote(plan.KubeletUnit)+"\n")
}

type withdrawal struct {
	node    string
	ignored func(subject string) bool
	grace   time.Duration
	stale   []string // the Services that still list a pod of the node
}

// try marks the pods, and fails while a Service that has other endpoints still uses one of them.
func (w *withdrawal) try(ctx context.Context, c *cluster.Client) error {
	listed, err := endpoints.List(ctx, c, "")
	if err != nil {
		return err
	}
	var waiting error
	shared := map[string]bool{} // for each pod with a Service: whether other pods can take its requests
	w.stale = nil
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		_, elsewhere := endpoints.ReadyOn(listed[name], w.node)
		for _, e := range listed[name] {
			if !e.Ready || e.Node != w.node {
				continue
			}
			pod, subject := path.Join(path.Dir(name), e.Pod), endpoints.Subject(name)
			if shared[pod] = shared[pod] || elsewhere; elsewhere && !w.ignored(subject) {
				w.stale, waiting = append(w.stale, subject), fmt.Errorf("%s still has the endpoint %s", subject, e.Pod)
			}
		}
	}
	var errs []error
	err = c.EachPod(ctx, "", w.node, func(pod *corev1.Pod) {
		isShared, serves := shared[pod.Namespace+"/"+pod.Name]
		// After a boot, the status of a static pod can lag by a minute, which would delay the recovery.
		if _, static := pod.Annotations[corev1.MirrorPodAnnotationKey]; !cluster.IsServing(pod) || static && !serves {
			return
		}
		if seconds := pod.Spec.TerminationGracePeriodSeconds; isShared && seconds != nil {
			w.grace = max(w.grace, min(fact.LongestGrace, time.Duration(*seconds)*time.Second))
		}
		errs = append(errs, markUnready(ctx, c, pod))
	})
	return errors.Join(err, cmp.Or(errs...), waiting)
}

func markUnready(ctx context.Context, c *cluster.Client, pod *corev1.Pod) error {
	patch := fmt.Appendf(nil, `{"status": {"conditions": [{"type": "Ready", "status": "False", "reason": "NodeMaintenance", "lastTransitionTime": %q}]}}`, time.Now().UTC().Format(time.RFC3339))
	_, err := c.Resource(corev1.SchemeGroupVersion.WithResource("pods")).Namespace(pod.Namespace).
		Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{FieldManager: cluster.FieldManager}, "status")
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("mark pod %s/%s as not ready: %w", pod.Namespace, pod.Name, err)
	}
	return nil
}
