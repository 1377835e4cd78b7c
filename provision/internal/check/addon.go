package check

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// waitAddon waits until the pods of an add-on are ready. It fails early if a pod can never start.
func (e Cluster) waitAddon(ctx context.Context, g resource.Gate, report func(string)) error {
	client, err := e.Kubernetes(ctx)
	if err != nil {
		return err
	}
	asks := slices.Clone(g.Asks)
	release := e.Addons.Applied(g.Addon)
	for _, o := range release.Objects {
		if o := resource.ObjectOf(o); o.Workload() {
			asks = append(asks, fact.Query{Kind: fact.KindWorkload, Name: o.ID().Name()})
		}
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	var hopeless, waiting error
	begin, next := time.Now(), time.Now()
	hopelessSince := map[string]time.Time{}
	err = e.until(ctx, report, func(ctx context.Context) error {
		if time.Now().Before(next) {
			return waiting
		}
		found, err := client.Observe(ctx, asks)
		if err != nil {
			return err
		}
		// Each poll lists pods and events, which is expensive. Poll less often as the wait gets
		// longer.
		waiting, next = nil, time.Now().Add(min(time.Since(begin)/5, 5*time.Second))
		for _, q := range asks {
			w, _ := found.Workload(q.Name)
			if !w.Hopeless || hopelessSince[q.Name].IsZero() {
				hopelessSince[q.Name] = time.Now()
			}
			if w.Trouble == "" {
				continue
			}
			if ready, _ := client.ReadyExcept(ctx, q.Name, e.Delta.Skipped()); ready {
				continue
			}
			o, _ := resource.ParseObjectID(resource.NewID(resource.KindObject, q.Name))
			trouble := errors.New(o.Title() + ": " + release.Redact(w.Trouble))
			if waiting = cmp.Or(waiting, trouble); time.Since(hopelessSince[q.Name]) > cluster.HopelessFor {
				hopeless = trouble
				giveUp()
			}
		}
		return waiting
	})
	return cmp.Or(hopeless, err)
}
