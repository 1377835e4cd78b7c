package drain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Error reports a wait for the user's workloads that did not succeed.
type Error struct {
	error
	hint string
}

func (e *Error) Unwrap() error { return e.error }

// Hint tells the user what to do.
func (e *Error) Hint() string { return strings.TrimRight(e.hint, ". ") }

// blockedBy returns the error of a wait for workloads or Services that the given setting has ended.
func blockedBy(ctx context.Context, s *step.Session, err error, setting string, subjects []string) *Error {
	return &Error{fmt.Errorf("%w%s", err, unreadyPods(ctx, s, subjects)),
		fmt.Sprintf("run the same command again to keep waiting; %s in the rollout block allows more time. %s", setting, acceptHint(subjects))}
}

// acceptHint names the flag that ends the protection of some workloads or Services.
func acceptHint(subjects []string) string {
	if len(subjects) == 0 {
		return ""
	}
	names := map[string]bool{}
	for _, subject := range subjects {
		subject, _, _ = strings.Cut(subject, ":") // the flag takes no port
		names[strings.Replace(subject, " ", "/", 1)] = true
	}
	return "To accept the outage, add:\n-accept-outage " + strings.Join(slices.Sorted(maps.Keys(names)), ",")
}

// shownPods limits the pods that an error describes.
const shownPods = 5

// unreadyPods returns a line for each pod of the subjects that is not ready. It only adds to another
// error, so it omits what it can't read.
func unreadyPods(ctx context.Context, s *step.Session, subjects []string) string {
	ctx, cancel := s.Fleet.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	c, err := s.Kubernetes(ctx)
	if err != nil || s.Stopping.Err() != nil {
		return ""
	}
	var lines []string
	for _, subject := range subjects[:min(len(subjects), shownPods)] {
		_, name, _ := strings.Cut(subject, " ")
		namespace, _, _ := strings.Cut(name, "/")
		var listed map[string][]endpoints.Endpoint
		if subject == endpoints.Subject(name) {
			listed, _ = endpoints.List(ctx, c, namespace)
		}
		_ = c.EachPod(ctx, namespace, "", func(pod *corev1.Pod) {
			workload, _ := cluster.WorkloadOf(pod)
			belongs := workload == subject || slices.ContainsFunc(listed[name], func(e endpoints.Endpoint) bool { return e.Pod == pod.Name })
			if belongs && !cluster.IsServing(pod) {
				lines = append(lines, fmt.Sprintf(";\npod %s/%s %s", namespace, pod.Name, whyUnready(pod)))
			}
		})
	}
	slices.Sort(lines)
	lines = slices.Compact(lines)
	return strings.Join(lines[:min(len(lines), shownPods)], "")
}

// whyUnready returns the node of a pod and its state, as the end of a sentence.
func whyUnready(pod *corev1.Pod) string {
	state, conditionType := "on "+pod.Spec.NodeName+" is not ready", corev1.PodReady
	switch {
	case pod.Spec.NodeName == "":
		state, conditionType = "has no node", corev1.PodScheduled
	case pod.DeletionTimestamp != nil:
		return "on " + pod.Spec.NodeName + " is terminating"
	}
	because := func(reason, message string) string { return strings.TrimRight(state+": "+reason+": "+message, ": ") }
	for _, s := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if w := s.State.Waiting; w != nil {
			return because(w.Reason, w.Message)
		}
	}
	for _, c := range pod.Status.Conditions {
		if c.Type == conditionType {
			return because(c.Reason, c.Message)
		}
	}
	return state
}
