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
	firstFailing := map[string]int{}
	for _, p := range pods {
		if first, found := firstFailing[p.Workload]; (p.Failing || p.Node == "") && (!found || ordinalOf(p) < first) {
			firstFailing[p.Workload] = ordinalOf(p)
		}
	}
	ordered, updating := map[string]bool{}, map[string]bool{}
	err := each(ctx, c, "apps/v1", "StatefulSet", func(s *appsv1.StatefulSet) {
		name := cluster.Workload{Kind: "StatefulSet", Namespace: s.Namespace, Name: s.Name}.String()
		ordered[name] = s.Spec.PodManagementPolicy != appsv1.ParallelPodManagement
		updating[name] = 0 < s.Status.UpdatedReplicas && s.Status.UpdatedReplicas < s.Status.Replicas
	})
	for i, p := range pods {
		first, found := firstFailing[p.Workload]
		pods[i].NotRecreated = found && (ordered[p.Workload] && first < ordinalOf(p) || updating[p.Workload] && p.Ready)
	}
	return err
}

func ordinalOf(p fact.PlacedPod) int {
	n, _ := strconv.Atoi(p.Name[strings.LastIndex(p.Name, "-")+1:]) // only the pods of StatefulSets have one
	return n
}
