package drain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/survey"
)

// forecast repeats the plan's forecast for one node, because the workloads may have changed since.
type forecast struct {
	*step.Session
	node     string
	drain    bool
	next     time.Time      // when to read the cluster again
	replicas map[string]int // the desired pods of the workloads that hold up the node
}

// forecastInterval is the shortest pause between two forecasts.
const forecastInterval = 5 * time.Second

// check fails if the node's pods can't stop without an outage that the plan lacks, however long the run
// waits. Such an outage always has its subject among those that hold up the node.
func (f *forecast) check(ctx context.Context, c *cluster.Client, holding []string) error {
	began := time.Now()
	if len(holding) == 0 || began.Before(f.next) {
		return nil
	}
	local, err := workloadsOn(ctx, c, f.node)
	if err != nil {
		return err
	}
	placement := survey.Placement(ctx, c) // after an error, it has no pods, and the wait continues
	f.next, f.replicas = time.Now().Add(max(forecastInterval, 4*time.Since(began))), map[string]int{}
	outages := f.Protection().Unannounced(placement, f.node, f.batch(), f.drain, func(name string) bool { return isGone(ctx, c, name) })
	var summaries, subjects []string
	for _, w := range local {
		holds := func(e plan.WorkloadEffect) bool {
			return e.Workload == w.String() && slices.Contains(holding, e.Subject())
		}
		if !slices.Contains(holding, w.String()) && !slices.ContainsFunc(outages, holds) {
			continue
		}
		pods := 0
		for _, p := range placement.Pods {
			if p.Workload == w.String() {
				pods++
			}
		}
		f.replicas[w.String()] = w.desired(ctx, c)
		for _, e := range outages { // with another number of pods, the workload's controller is still at work
			if e.Workload == w.String() && pods == f.replicas[w.String()] {
				summaries, subjects = append(summaries, e.Summary), append(subjects, e.Subject())
			}
		}
	}
	if len(summaries) == 0 {
		return nil
	}
	return &Error{fmt.Errorf("stopped before an outage that the plan did not announce:\n%s%s", strings.Join(summaries, ";\n"), unreadyPods(ctx, f.Session, subjects)),
		"to avoid the outage, add a replica that can run on another node. If you run the same command again, its plan announces the outage, and it stops the pod unless a budget forbids that. " + acceptHint(subjects)}
}

// isGone reports whether a Deployment or StatefulSet, such as "Deployment shop/web", wants no pods.
func isGone(ctx context.Context, c *cluster.Client, name string) bool {
	w := workload{APIVersion: "apps/v1", Ready: 1}
	w.Kind, name, _ = strings.Cut(name, " ")
	w.Namespace, w.Name, _ = strings.Cut(name, "/")
	return (w.Kind == "Deployment" || w.Kind == "StatefulSet") && w.desired(ctx, c) == 0
}

// keep is like plan.Protection.Keep, but allows for a workload that was scaled down since the plan.
func (f *forecast) keep(subject string) int {
	planned := f.Protection().Keep(subject)
	if n := f.replicas[subject]; n > 0 {
		return min(planned, n/2+1, max(1, n-1))
	}
	return planned
}

func (f *forecast) batch() []string {
	for _, item := range f.Delta.Items {
		if r := item.Step.Rollout; r != nil && item.Step.Host == f.node && r.Batch != nil {
			return r.Batch
		}
	}
	return nil
}

// staying returns a guard with the pods that may stay on the node. It names none unless the node returns
// to service with the same pod network.
func (f *forecast) staying() (g cluster.Guard) {
	host, _ := f.Fleet.Inventory.Host(f.node)
	if upgraded := f.Delta.Upgrade != nil && host.State != inventory.StateDrained; f.batch() == nil || !upgraded && !f.Delta.Plan.Reboots() {
		return g
	}
	found, _ := f.Delta.Observed.Cluster.Node(f.node)
	for _, pod := range found.Pods {
		if pod.Failing {
			g.Broken = append(g.Broken, pod.String())
		}
	}
	placement, _ := f.Delta.Observed.Cluster.Placement()
	for _, pod := range placement.Pods {
		if pod.NotRecreated && f.Delta.Plan.Reboots() {
			g.Stay = append(g.Stay, pod.Name)
		} else if pod.NotRecreated {
			g.Ignore = append(g.Ignore, pod.Name)
		}
	}
	return g
}
