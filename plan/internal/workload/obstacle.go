package workload

import (
	"fmt"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// An obstacle is the reason why a pod that stops is not replaced on another node.
type obstacle struct {
	kind obstacleKind
	// For noCapacity: the resource, the pod's request, and the most that a node has free.
	resource   corev1.ResourceName
	need, free int64
}

type obstacleKind int

const (
	noObstacle obstacleKind = iota
	notEvicted
	podsEnd
	podsStay
	oldKubelet
	namesNode
	localVolume
	otherPodUnready

	// These are the scheduler's filters, in the order in which find applies them. If no node passes
	// all of them, the last filter that rejects a node is the most useful explanation.
	noOtherNode
	nodeAffinity
	taints
	antiAffinity
	noCapacity
)

var obstacleClauses = map[obstacleKind]string{
	notEvicted:      "its pods are not evicted",
	podsEnd:         "its pods end",
	podsStay:        "its pods don't move",
	oldKubelet:      "a kubelet older than 1.35 reports its pods as not ready when it starts",
	namesNode:       "it sets nodeName",
	localVolume:     "a pod is on a local volume",
	otherPodUnready: "its StatefulSet recreates no working pod while another one is not ready",
	noOtherNode:     "no other node is in service",
	nodeAffinity:    "no other node matches its node selector or affinity",
	taints:          "it does not tolerate the taints of the other nodes",
	antiAffinity:    "its anti-affinity allows no other node",
}

// String returns a clause about the pod's workload.
func (o obstacle) String() string {
	switch {
	case o.kind != noCapacity:
		return obstacleClauses[o.kind]
	case o.resource == corev1.ResourcePods:
		return "the other nodes have their maximum number of pods"
	}
	return fmt.Sprintf("no other node has capacity: a pod needs %s %s, and at most %s are free", quantity(o.resource, o.need), unit(o.resource), quantity(o.resource, o.free))
}

// afterReplicas returns the text that follows "1 replica, ".
func (o obstacle) afterReplicas() string {
	if o.kind == localVolume {
		return "on a local volume"
	}
	return "and " + o.String()
}

func quantity(name corev1.ResourceName, milli int64) string {
	if name == corev1.ResourceMemory || name == corev1.ResourceEphemeralStorage {
		return fmt.Sprintf("%d MiB", milli/1000>>20)
	}
	return strconv.FormatFloat(float64(milli)/1000, 'f', -1, 64)
}

func unit(name corev1.ResourceName) string {
	if name == corev1.ResourceCPU {
		return "CPUs"
	}
	return "of " + string(name)
}
