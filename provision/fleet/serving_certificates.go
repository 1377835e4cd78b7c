package fleet

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// requests are those of kubelets for certificates to serve with.
type requests interface {
	ServingRequests(ctx context.Context) ([]resource.CertificateRequest, error)
	Decide(ctx context.Context, r resource.CertificateRequest, misfits []string) (done bool, err error)
}

// Decision is what became of a kubelet's request for a certificate.
type Decision struct {
	Request string // its name
	User    string // who made it, by the API server's word
	// Misfits is why it was refused; empty for one that was approved of.
	Misfits []string
	// Unknown says that who made it is no node of the inventory: it was left alone.
	Unknown bool
}

// String is the decision in a line.
func (d Decision) String() string {
	switch {
	case d.Unknown:
		return fmt.Sprintf("%s of %q is left alone: that is no node of the inventory", d.Request, d.User)
	case len(d.Misfits) > 0:
		return fmt.Sprintf("%s of %s is refused: %s", d.Request, d.User, strings.Join(d.Misfits, "; "))
	}
	return fmt.Sprintf("%s of %s is approved of", d.Request, d.User)
}

// DecideRequests judges all requests that nobody has decided on by the certificates that
// nodes are to have, by their users. Those that were gone by then, or decided on,
// are not told of.
func DecideRequests(ctx context.Context, api requests, wanted map[string]resource.Certificate) ([]Decision, error) {
	found, err := api.ServingRequests(ctx)
	if err != nil {
		return nil, err
	}
	var decisions []Decision
	var errs []error
	for _, r := range found {
		if ctx.Err() != nil && len(errs) > 0 {
			break // it is said once
		}
		d := Decision{Request: r.Name, User: r.Username}
		want, known := wanted[r.Username]
		if d.Unknown = !known; known {
			d.Misfits = want.Misfits(r)
			done, err := api.Decide(ctx, r, d.Misfits)
			if err != nil {
				errs = append(errs, err)
			}
			if !done {
				continue
			}
		}
		decisions = append(decisions, d)
	}
	return decisions, errors.Join(errs...)
}

// approveTimeout bounds the decisions on all requests, so that a timer which starts
// them again and again does not wait for a cluster that is away.
const approveTimeout = 2 * time.Minute

// ApproveRequests decides on the requests of an inventory's kubelets for
// certificates to serve with: those are approved of whose users, groups, names and
// addresses fit. Decisions that were made are returned with an error, too.
func (f *Fleet) ApproveRequests(ctx context.Context, p *plan.Plan) ([]Decision, error) {
	return f.approveWithin(ctx, p, approveTimeout)
}

func (f *Fleet) approveWithin(ctx context.Context, p *plan.Plan, limit time.Duration) ([]Decision, error) {
	wanted := map[string]resource.Certificate{}
	for _, s := range p.Steps {
		if r, is := s.Resource.(resource.ServingCertificate); is {
			wanted[r.Certificate.Wanted.CommonName] = r.Certificate.Wanted
		}
	}
	if len(wanted) == 0 {
		return nil, nil
	}
	client, err := f.Kubernetes(ctx, f.HostsWith(inventory.RoleMaster))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("given up after %s", limit))
	defer cancel()
	return DecideRequests(ctx, client, wanted)
}
