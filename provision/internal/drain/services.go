package drain

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// servicesOfPods implements cluster.Guard.Services.
func servicesOfPods(ctx context.Context, c *cluster.Client, namespace string) (map[string][]string, error) {
	listed, err := endpoints.List(ctx, c, namespace)
	services := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		for _, e := range listed[name] {
			if e.Ready {
				services[e.Pod] = append(services[e.Pod], endpoints.Subject(name))
			}
		}
	}
	return services, err
}

// AwaitOtherPods waits until the pods that are still on a node can stop without an unannounced outage.
// The pods on the other nodes of the batch don't count.
func AwaitOtherPods(ctx context.Context, s *step.Session, node string, batch []string, report func(string)) error {
	if err := awaitProxies(ctx, s, node, report); err != nil {
		return err
	}
	mayStop, again := s.Protection().MayStop, &forecast{Session: s, node: node}
	var needy []string
	err := await(ctx, s, s.Fleet.Inventory.Rollout.DrainTimeout, "drain_timeout", report, func(ctx context.Context, c *cluster.Client) error {
		local, err := workloadsOn(ctx, c, node)
		if err != nil {
			return err
		}
		local = slices.DeleteFunc(local, func(w workload) bool { return w.Local || mayStop(w.String()) })
		ready, err := countReady(ctx, c, local, func(_ workload, pod *corev1.Pod) bool {
			return !slices.Contains(batch, pod.Spec.NodeName) && !cluster.IsCrashing(pod)
		})
		if err != nil {
			return err
		}
		listed, err := endpoints.List(ctx, c, "")
		if err != nil {
			return err
		}
		needy = nil
		for _, w := range local {
			if ready[w.String()] == 0 {
				needy = append(needy, w.String())
			}
		}
		for _, name := range slices.Sorted(maps.Keys(listed)) {
			here, _ := endpoints.ReadyOn(listed[name], node)
			if _, elsewhere := endpoints.ReadyOn(listed[name], batch...); here && !elsewhere && !mayStop(endpoints.Subject(name)) {
				needy = append(needy, endpoints.Subject(name))
			}
		}
		if len(needy) > 0 {
			return cmp.Or(again.check(ctx, c, needy), fmt.Errorf("%s has no ready replica on another node", needy[0]))
		}
		return nil
	})
	if err != nil && !isFinal(err) {
		return blockedBy(ctx, s, fmt.Errorf("the pods on %s can't stop: %w", node, err), "drain_timeout", needy)
	}
	return err
}

// checkOutages fails if a Service of the nodes has had an outage that the plan did not announce.
func checkOutages(ctx context.Context, s *step.Session, nodes ...string) error {
	s.Services.Reconsider(ctx)
	unannounced, _ := s.Services.Failed(nodes...)
	if len(unannounced) == 0 {
		return nil
	}
	return &Error{fmt.Errorf("%s had no ready endpoint, which the plan did not announce%s", strings.Join(unannounced, ", "), unreadyPods(ctx, s, unannounced)),
		"check the application, and run the same command again to continue. " + acceptHint(unannounced)}
}

// awaitServices is like checkOutages, for a node without a baseline. It first waits for the end of the
// announced outages.
func awaitServices(ctx context.Context, s *step.Session, node string, report func(string)) error {
	if s.Services == nil {
		return nil
	}
	var down []string
	err := await(ctx, s, s.Fleet.Inventory.Rollout.RecoveryTimeout, "recovery_timeout", report, func(ctx context.Context, _ *cluster.Client) error {
		s.Services.Reconsider(ctx)
		unannounced, failed := s.Services.Failed(node)
		if down = slices.DeleteFunc(failed, func(name string) bool { return !s.Protection().MustReturn(name) }); len(down) > 0 && len(unannounced) == 0 {
			return fmt.Errorf("%s has no ready endpoint", down[0])
		}
		return nil
	})
	if err != nil {
		return &Error{fmt.Errorf("%w%s", err, unreadyPods(ctx, s, down)), "repair the application, and then run the same command again; that run does not wait for it"}
	}
	return checkOutages(ctx, s, node)
}

// Restart restarts workloads, and waits for them and for all Services, unless their outage is accepted.
func Restart(ctx context.Context, s *step.Session, workloads []cluster.Workload) error {
	if err := awaitControllers(ctx, s, endpoints.AllNodes, s.Fleet.Options.Log); err != nil {
		return err
	}
	s.Services.Guard(endpoints.AllNodes)
	var awaited []cluster.Workload
	for _, w := range workloads {
		if !s.Protection().Ignores(w.String()) {
			awaited = append(awaited, w)
		} else if err := s.Patch(ctx, func(ctx context.Context, c *cluster.Client) error { return c.BeginRestart(ctx, w) }); err != nil {
			return err
		}
	}
	if err := s.Fleet.Restart(ctx, awaited, s.Fleet.Options.Log); err != nil {
		return err
	}
	return awaitServices(ctx, s, endpoints.AllNodes, func(string) {})
}
