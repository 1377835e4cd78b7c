package provision

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// markUnknown wraps the error of a check in a fact.UnknownError if the check could not run.
// An API server that does not answer in time may only be slow. For a load balancer,
// a timeout is the defect that the check looks for.
func (e *Executor) markUnknown(check resource.Check, err error) error {
	_, noCredentials := e.Fleet.ClientTLS(plan.AuthorityKubernetes)
	if noCredentials != nil || cluster.Inconclusive(err) || check.Kind == resource.CheckAPIServer && errors.Is(err, context.DeadlineExceeded) {
		return &fact.UnknownError{Err: err}
	}
	return err
}
