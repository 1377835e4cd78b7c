package daemons

import (
	"context"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// servingTimeout limits the wait for a running kubelet to request and receive its serving
// certificate. The kubelet retries with increasing delays.
const servingTimeout = 5 * time.Minute

// ServingCertificate approves the node's kubelet serving CSRs if they match the inventory,
// until the kubelet has its serving certificate. It ignores the CSRs of other nodes, because each
// node has its own step.
func (ap *Appliers) ServingCertificate(ctx context.Context, t *step.Task, s resource.ServingCertificate) (fact.Record, error) {
	api, err := ap.Kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	c := s.Certificate
	t.Report("waiting for the kubelet to request its serving certificate")
	limit := ap.Fleet.Scaled(servingTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the kubelet did not receive a serving certificate within %s (cluster.timeout_factor)", limit))
	defer cancel()
	own := map[string]resource.Certificate{c.Wanted.CommonName: c.Wanted}
	var refused string
	for {
		decisions, err := fleet.DecideRequests(ctx, api, own)
		if err != nil {
			return fact.Record{}, err
		}
		for _, d := range decisions {
			if len(d.Misfits) > 0 {
				refused = "; " + d.String()
				t.Report(d.String())
			}
		}
		out, err := t.Machine.Look(ctx, t.Label, fmt.Sprintf("if [ -e %[1]s ]; then echo there; else sleep 1; if [ -e %[1]s ]; then echo there; fi; fi\n", shell.Quote(c.Wanted.Path)))
		switch {
		case ctx.Err() != nil:
			return fact.Record{}, fmt.Errorf("%w%s", context.Cause(ctx), refused)
		case err != nil:
			return fact.Record{}, err
		case out == "":
			continue
		}
		facts, _, err := t.Machine.Ask(ctx, s.Queries())
		if err != nil {
			return fact.Record{}, err
		}
		s.Certificate = issuedBy(t, s.Certificate)
		if change, err := s.Diff(facts); err != nil || change.Action == resource.NoOp {
			return fact.Record{}, err
		}
		select { // wait for the kubelet to replace the certificate
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}
