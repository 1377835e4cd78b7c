package fleet

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
)

func TestTriageGivesUpOnlyOnOutliers(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		factor          int
		latencies       []time.Duration
		takes           time.Duration
		usable          []string
		failed, unknown bool // of the first server
	}{
		"one hangs":      {1, []time.Duration{time.Hour, s}, 4 * s, []string{"b"}, true, false},
		"all are slow":   {1, []time.Duration{9 * s, 3 * s}, 9 * s, []string{"b", "a"}, false, false},
		"timeout_factor": {3, []time.Duration{11 * s, s}, 11 * s, []string{"b", "a"}, false, false},
		"all hang":       {1, []time.Duration{time.Hour, time.Hour}, 10 * s, nil, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			inv, vitals, hosts, started := &inventory.Inventory{}, map[string]fact.Vitals{}, []string{"a", "b"}, time.Now()
			inv.Cluster.TimeoutFactor = c.factor
			checks := &triage{Fleet: &Fleet{Inventory: inv}, observed: plan.Observed{Vitals: vitals}}
			panics.Each(len(hosts), func(i int) {
				checks.timeServer(t.Context(), hosts[i], func(ctx context.Context) error {
					select {
					case <-ctx.Done():
					case <-time.After(c.latencies[i]):
					}
					return ctx.Err()
				})
			})
			usable, unknown := usableServers(hosts, vitals), errors.As(vitals["a"].APIErr, new(*fact.UnknownError))
			if time.Since(started) != c.takes || !slices.Equal(usable, c.usable) || vitals["a"].Failed() != c.failed || unknown != c.unknown {
				t.Errorf("%s: usable after %s: %v of %+v", name, time.Since(started), usable, vitals)
			}
		})
	}
}

func TestTriageKeepsServersThatCanShowTheCause(t *testing.T) {
	waiting := func(check string) fact.Vitals {
		return fact.Vitals{APIErr: &fact.NotReadyError{Server: "etcd-1", Err: errors.New("waiting for " + check)}}
	}
	got := usableServers([]string{"a", "b", "c"}, map[string]fact.Vitals{"a": waiting("etcd"), "b": waiting("informer-sync")})
	if !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("got %v", got)
	}
}
