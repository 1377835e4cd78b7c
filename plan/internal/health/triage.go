package health

import (
	"errors"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/preflight"
)

// WithoutWaits returns a host's queries for a cluster in which a host has failed. It omits the
// tests that would wait for that host and then blame the network.
func WithoutWaits(queries []fact.Query, own fact.Vitals, skipPodNetwork bool) []fact.Query {
	queries = slices.DeleteFunc(slices.Clone(queries), func(q fact.Query) bool {
		if q.Kind != fact.KindCondition {
			return q.Kind == fact.KindPath || q.Kind == fact.KindPodView && skipPodNetwork
		}
		switch q.Name {
		case endpointsQuery:
			return skipPodNetwork
		case UpstreamsQuery, OldUpstreamsQuery:
			return own.Failed()
		}
		return q.Name == preflight.Connectivity().Name
	})
	// A host whose kubelet or etcd proxy has missed one timeout gets a shorter second one.
	notReady, answered := errors.AsType[*fact.NotReadyError](own.APIErr)
	suspect := own.KubeletSilent || answered && !own.EtcdFails() && strings.Contains(notReady.Err.Error(), "etcd")
	for i, q := range queries {
		if q.Name == HungDaemonsQuery && suspect {
			queries[i].Script = "health_timeout=$((3 * ${timeout_factor:-1}))\n" + q.Script
		}
	}
	return queries
}
