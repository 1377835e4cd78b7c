package fleet

import (
	"context"
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

// ObservePKI collects only the facts that plan.Plan.CheckPKI needs from the control-plane nodes. If
// a node does not answer, its error is stored in the result.
func (f *Fleet) ObservePKI(ctx context.Context) plan.Observed {
	var names []string
	for _, h := range plan.ControlPlane(f.Inventory) {
		names = append(names, h.Name)
	}
	observed := plan.Observed{Hosts: map[string]plan.Observation{}}
	asked := hostObserver{fleet: f}
	asked.start(ctx, observed.Hosts, names, func(string) []fact.Query { return plan.PKIQueries() })
	_ = asked.group.Wait()
	return observed
}

// ReadPKICopy returns a node's copy of the pki directory and the key that decrypts it.
// Both are secret.
func (f *Fleet) ReadPKICopy(ctx context.Context, host string) (content, key []byte, err error) {
	m, err := f.Connect(ctx, host)
	if err != nil {
		return nil, nil, err
	}
	out, err := m.Look(ctx, "read "+resource.PKICopyPath, "cat -- "+shell.Join(resource.PKICopyKeyPath, resource.PKICopyPath)+"\n")
	if err != nil {
		return nil, nil, err
	}
	identity, rest, ok := strings.Cut(out, "\n")
	if !ok {
		return nil, nil, fmt.Errorf("%s: %s is empty", host, resource.PKICopyPath)
	}
	return []byte(rest), []byte(identity), nil
}
