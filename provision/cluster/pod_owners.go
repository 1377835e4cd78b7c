package cluster

import (
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
)

// WorkloadOf returns the name of a pod's workload, such as "Deployment shop/web", and the pod's role.
func WorkloadOf(pod *corev1.Pod) (string, fact.PodRole) {
	owner, role := OwnerOf(pod), fact.Replica
	if _, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]; mirror || owner.Kind == "DaemonSet" || owner.Kind == "InstanceManager" { // Longhorn has one on each node
		role = fact.NodeOnly
	} else if runsToCompletion(owner.Kind, pod.Spec.RestartPolicy) {
		role = fact.Job
	}
	return Workload{owner.Kind, pod.Namespace, owner.Name}.String(), role
}

// runsToCompletion reports whether the pods of an owner end by themselves. The restart policy alone
// does not show that: KubeVirt's and Longhorn's pods have the policy Never, and never end.
func runsToCompletion(kind string, policy corev1.RestartPolicy) bool {
	if kind == "Pod" || kind == "PersistentVolumeClaim" { // these kinds manage no pods, so only the policy is known
		return policy == corev1.RestartPolicyNever || policy == corev1.RestartPolicyOnFailure
	}
	return strings.HasSuffix(kind, "Job") || slices.Contains([]string{"Workflow", "TaskRun", "SparkApplication", "EphemeralRunner"}, kind)
}

// OwnerOf returns the controller of a pod, or the pod itself if it has none. For the pod of a
// Deployment or an Argo Rollout, it returns that object, whose name is the ReplicaSet's name without
// the template's hash.
func OwnerOf(pod *corev1.Pod) metav1.OwnerReference {
	owner := metav1.GetControllerOf(pod)
	if owner == nil || owner.Kind == "Node" {
		return metav1.OwnerReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name}
	}
	if name, ok := strings.CutSuffix(owner.Name, "-"+pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]); ok && owner.Kind == "ReplicaSet" {
		return metav1.OwnerReference{APIVersion: owner.APIVersion, Kind: "Deployment", Name: name}
	}
	if name, ok := strings.CutSuffix(owner.Name, "-"+pod.Labels["rollouts-pod-template-hash"]); ok && owner.Kind == "ReplicaSet" {
		return metav1.OwnerReference{APIVersion: "argoproj.io/v1alpha1", Kind: "Rollout", Name: name}
	}
	return *owner
}

// IsServing reports whether a pod is ready and not terminating.
func IsServing(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// IsSteady reports whether a pod serves, and is not between two crashes.
func IsSteady(pod *corev1.Pod) bool { return IsServing(pod) && !IsCrashing(pod) }

// stableRun is how long a container must run before the kubelet resets its restart backoff.
const stableRun = 10 * time.Minute

// statusDelay is how old a pod's status may be, for example after a restart of the API server.
const statusDelay = 30 * time.Second

// IsCrashing reports whether a container of a pod is in a crash loop. One that is running counts
// until it has run twice as long as the last time, but for at most two minutes.
func IsCrashing(pod *corev1.Pod) bool {
	var sandbox time.Time // a run that ended before it was ended by a reboot
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReadyToStartContainers {
			sandbox = c.LastTransitionTime.Time
		}
	}
	length := func(run *corev1.ContainerStateTerminated) time.Duration {
		return run.FinishedAt.Sub(run.StartedAt.Time)
	}
	crashed := func(run *corev1.ContainerStateTerminated) bool {
		return run != nil && run.Reason != "Unknown" && run.FinishedAt.After(sandbox) && length(run) < stableRun
	}
	for i, s := range slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses) {
		now, last := s.State, s.LastTerminationState.Terminated
		switch {
		case now.Waiting != nil && now.Waiting.Reason == "CrashLoopBackOff":
			return true
		case !crashed(last):
		case now.Running != nil && s.RestartCount > 1 && time.Since(now.Running.StartedAt.Time) < min(2*length(last)+statusDelay, 2*time.Minute),
			crashed(now.Terminated) && pod.DeletionTimestamp == nil && (i < len(pod.Status.ContainerStatuses) || now.Terminated.ExitCode != 0):
			return true
		}
	}
	return false
}

// progressDeadline is the time after which a Deployment, by default, reports its rollout as failed.
const progressDeadline = 10 * time.Minute

// IsFailing reports whether a pod is unlikely to serve without a repair. A pod with a persistent volume
// gets any time to become ready, because it may be recovering its data.
func IsFailing(pod *corev1.Pod) bool {
	cannotStart := slices.ContainsFunc(slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses), func(s corev1.ContainerStatus) bool {
		return s.State.Waiting != nil && slices.Contains(startErrors, s.State.Waiting.Reason)
	})
	overdue := slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionFalse && !c.LastTransitionTime.IsZero() && time.Since(c.LastTransitionTime.Time) > progressDeadline
	})
	return IsCrashing(pod) || cannotStart || overdue && !hasClaims(pod)
}

var startErrors = []string{"ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "CreateContainerConfigError"}

func hasClaims(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil })
}

// IsPrimary reports whether a label gives a pod the leading role among its replicas, as Patroni does.
func IsPrimary(pod *corev1.Pod) bool {
	for key, value := range pod.Labels {
		if strings.HasSuffix(strings.ToLower(key), "role") && slices.Contains([]string{"primary", "master", "leader"}, value) {
			return true
		}
	}
	return false
}
