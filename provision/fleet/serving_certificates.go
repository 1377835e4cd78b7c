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

// The type "requests" lists kubelet serving CSRs, and approves or denies them.
type requests interface {
	ServingRequests(ctx context.Context) ([]resource.CertificateRequest, error)
	Decide(ctx context.Context, r resource.CertificateRequest, misfits []string) (done bool, err error)
}

// Decision is the outcome of one kubelet serving CSR.
type Decision struct {
	Request string // name of the CSR
	User    string // the requester, as authenticated by the API server
	// Misfits lists why the CSR was denied. It is empty for an approved CSR.
	Misfits []string
	// Unknown means that the requester is not a node in the inventory, so the CSR stays pending.
	Unknown bool
}

// String describes the decision in one line.
func (d Decision) String() string {
	switch {
	case d.Unknown:
		return fmt.Sprintf("%s from %q is left pending: the requester is not a node in the inventory", d.Request, d.User)
	case len(d.Misfits) > 0:
		return fmt.Sprintf("%s from %s is denied: %s", d.Request, d.User, strings.Join(d.Misfits, "; "))
	}
	return fmt.Sprintf("%s from %s is approved", d.Request, d.User)
}

// DecideRequests approves or denies all pending kubelet serving CSRs. The last argument maps each
// node's user name to the certificate that the node is expected to request. The result omits CSRs
// that someone else deleted, approved or denied in the meantime.
func DecideRequests(ctx context.Context, api requests, wanted map[string]resource.Certificate) ([]Decision, error) {
	found, err := api.ServingRequests(ctx)
	if err != nil {
		return nil, err
	}
	var decisions []Decision
	var errs []error
	for _, r := range found {
		if ctx.Err() != nil && len(errs) > 0 {
			break // report the cancellation only once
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

// approveTimeout limits ApproveRequests, so that a periodic job does not hang on an unavailable
// cluster.
const approveTimeout = 2 * time.Minute

// ApproveRequests approves or denies the kubelet serving CSRs of an inventory's nodes. It approves
// a CSR if its user, groups, names and addresses match the inventory. On error, it still returns
// the decisions made so far.
func (f *Fleet) ApproveRequests(ctx context.Context, p *plan.Plan) ([]Decision, error) {
	return f.approveWithin(ctx, p, f.Scaled(approveTimeout))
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
	ctx, cancel := context.WithTimeoutCause(ctx, limit, &WaitError{After: limit})
	defer cancel()
	return DecideRequests(ctx, client, wanted)
}
