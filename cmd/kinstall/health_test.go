package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
)

// A plan without changes prints "No changes" only if the health checks confirm that the cluster is
// healthy. An apply is not blocked by a health problem, or by a check that could not run.
func TestPlanShowsHealth(t *testing.T) {
	for _, tt := range []struct {
		name           string
		observe        func(*plan.Observed)
		want           string
		code, detailed int
	}{
		{"broken webhook", func(o *plan.Observed) {
			o.Cluster.Put(fact.Key{Kind: fact.KindHealth}, fact.Health{Webhooks: []fact.BrokenWebhook{{Resource: "pods", Name: "guard.example"}}})
		}, "guard.example", exit.OK, exit.Changes},
		{"etcd rejects the certificate", func(o *plan.Observed) { o.Cluster.Put(fact.EtcdErrorKey, "bad certificate") }, "unknown: could not check etcd", exit.Failure, exit.Failure},
		{"the API times out", func(o *plan.Observed) { o.ClusterErr = errors.New("timeout") }, "unknown: cannot query the API", exit.Failure, exit.Failure},
	} {
		t.Run(tt.name, func(t *testing.T) {
			th := newTestHarness(t)
			noChanges(th)
			th.fleet.apply = succeed
			th.fleet.observe = func(context.Context) error {
				th.fleet.observed.Cluster = fact.NewSet(fact.Host{})
				tt.observe(&th.fleet.observed)
				return nil
			}
			for command, want := range map[string]int{
				"plan": tt.code, "plan -detailed-exitcode": tt.detailed, "plan -format markdown": tt.code, "apply -yes": exit.OK, "status": exit.Failure,
			} {
				code := th.run(append(strings.Fields(command), "lab.hcl")...)
				out := th.out.String()
				if code != want || strings.Contains(out, "No changes") || command != "status" && !strings.Contains(out, tt.want) {
					t.Errorf("%s exits with %d, want %d:\n%s%s", command, code, want, out, th.err.String())
				}
			}
		})
	}
}
