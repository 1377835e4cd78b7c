package cluster

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestIsCrashing(t *testing.T) {
	ago := func(seconds time.Duration) metav1.Time { return metav1.NewTime(time.Now().Add(-seconds * time.Second)) }
	ran := func(from, to time.Duration) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{StartedAt: ago(from), FinishedAt: ago(to), ExitCode: 1}}
	}
	runs := func(from time.Duration) corev1.ContainerState {
		return corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: ago(from)}}
	}
	for name, c := range map[string]struct {
		sandbox   time.Duration
		restarts  int32
		last, now corev1.ContainerState
		want      bool
	}{
		"between two crashes":       {900, 4, ran(90, 30), runs(3), true},
		"just crashed again":        {900, 1, ran(20, 12), ran(10, 2), true},
		"one crash":                 {900, 1, ran(90, 30), runs(3), false},
		"recovered":                 {900, 4, ran(90, 82), runs(60), false},
		"a crash after a long time": {9000, 4, ran(8000, 5), runs(3), false},
		"several reboots":           {10, 4, ran(90, 30), runs(3), false},
	} {
		pod := &corev1.Pod{Status: corev1.PodStatus{
			Conditions:        []corev1.PodCondition{{Type: corev1.PodReadyToStartContainers, LastTransitionTime: ago(c.sandbox)}},
			ContainerStatuses: []corev1.ContainerStatus{{RestartCount: c.restarts, LastTerminationState: c.last, State: c.now}},
		}}
		if got := IsCrashing(pod); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestIsFailing(t *testing.T) {
	for name, c := range map[string]struct {
		reason  string
		unready time.Duration
		volumes []corev1.Volume
		want    bool
	}{
		"starting":            {"ContainerCreating", time.Minute, nil, false},
		"a wrong image":       {"ImagePullBackOff", time.Minute, nil, true},
		"a missing Secret":    {"CreateContainerConfigError", time.Minute, nil, true},
		"never ready":         {"", time.Hour, nil, true},
		"recovering its data": {"", time.Hour, []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}}}}, false},
	} {
		pod := &corev1.Pod{Spec: corev1.PodSpec{Volumes: c.volumes}, Status: corev1.PodStatus{
			Conditions:        []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.NewTime(time.Now().Add(-c.unready))}},
			ContainerStatuses: []corev1.ContainerStatus{{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: c.reason}}}},
		}}
		if got := IsFailing(pod); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
