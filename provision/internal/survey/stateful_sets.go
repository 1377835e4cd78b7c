package survey

import (
	"context"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
)

// markNotRecreated sets the field NotRecreated of the pods.
func markNotRecreated(ctx context.Context, c *cluster.Client, pods []fact.PlacedPod) error {
	firstFailing, unready := map[string]int{}, map[string]bool{}
	for _, p := range pods {
		if first, found := firstFailing[p.Workload]; (p.Failing || p.Node == "") && (!found || ordinalOf(p) < first) {
			firstFailing[p.Workload] = ordinalOf(p)
		}
		unready[p.Workload] = unready[p.Workload] || !p.Ready || p.Failing
	}
	sets := map[string]*appsv1.StatefulSet{}
	err := each(ctx, c, "apps/v1", "StatefulSet", func(s *appsv1.StatefulSet) {
		if name := (cluster.Workload{Kind: "StatefulSet", Namespace: s.Namespace, Name: s.Name}).String(); unready[name] {
			sets[name] = s
		}
	})
	for i, p := range pods {
		if s := sets[p.Workload]; s != nil {
			first, found := firstFailing[p.Workload]
			waits := found && first < ordinalOf(p) && s.Spec.PodManagementPolicy != appsv1.ParallelPodManagement
			pods[i].NotRecreated = waits || p.Ready && getsNewRevision(s, ordinalOf(p))
		}
	}
	return err
}

// getsNewRevision reports whether a recreated pod would get the revision of an unfinished rollout.
func getsNewRevision(s *appsv1.StatefulSet, ordinal int) bool {
	if s.Spec.Ordinals != nil {
		ordinal -= int(s.Spec.Ordinals.Start)
	}
	if u := s.Spec.UpdateStrategy.RollingUpdate; u != nil && u.Partition != nil && ordinal < int(*u.Partition) {
		return false
	}
	return 0 < s.Status.UpdatedReplicas && s.Status.UpdatedReplicas < s.Status.Replicas
}

func ordinalOf(p fact.PlacedPod) int {
	n, _ := strconv.Atoi(p.Name[strings.LastIndex(p.Name, "-")+1:]) // only the pods of StatefulSets have one
	return n
}
