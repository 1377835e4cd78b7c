package provision

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/drain"
)

// drainable returns the load balancers from which a backend server can be removed
// temporarily while that server is updated. It omits each load balancer whose configuration file
// this run has yet to change, because that file does not have the expected content yet.
func (r *run) drainable(member plan.Item) []plan.Drain {
	return slices.DeleteFunc(slices.Clone(member.Step.Rollout.Drains), func(d plan.Drain) bool {
		return r.changes[plan.NewStepID(d.Host, d.File.ID())]
	})
}

// drain removes a backend server from the load balancers before the server is restarted in a
// rolling update. It ignores errors, for example if a configuration file has changed or a host is
// not locked. The server then stays in that load balancer, and clients fail over to another server
// as they do in an outage.
func (r *run) drain(t *turn) {
	member := t.member()
	for _, d := range t.drains {
		r.reporter(member)("removing it from the load balancer on " + d.Host)
		if err := drain.Reconfigure(r.work, r.executor.Fleet, d, []byte(d.File.Content), d.Without); err == nil {
			t.drained = append(t.drained, d)
		}
	}
}

// undrain adds a backend server back to the load balancers from which [run.drain] removed it. If
// that fails, the next plan finds the changed configuration and fixes it.
func (r *run) undrain(t *turn) {
	for _, d := range t.drained {
		if err := drain.Reconfigure(r.work, r.executor.Fleet, d, d.Without, []byte(d.File.Content)); err != nil {
			r.reporter(t.member())(fmt.Sprintf("could not add it back to the load balancer on %s: %v", d.Host, err))
		}
	}
	t.drained = nil
}

// drainNode cordons and drains a Kubernetes node before a rolling update changes it, if the update
// requires a drain. If the drain fails, drainNode uncordons the node.
func (r *run) drainNode(t *turn) error {
	member := t.member()
	e, report, node := r.executor, r.reporter(member), member.Step.Rollout.Evacuate
	if err := e.parts.maintenance.Begin(r.work, member.Step.Host, *member.Step.Rollout, report); err != nil || node == "" {
		return err
	}
	report("cordoning node " + node)
	own, err := e.parts.nodes.Cordon(r.work, node, resource.CordonForTurn)
	if err != nil {
		return err
	}
	t.cordoned = own
	if err := drain.Node(r.work, e.session, e.parts.nodes, node, report); err != nil {
		r.uncordon(t)
		return err
	}
	return nil
}

// uncordon makes a Kubernetes node schedulable again if its rolling update cordoned it. If that
// fails, the next plan recognizes that kinstall set the cordon, and removes it.
func (r *run) uncordon(t *turn) {
	if !t.cordoned {
		return
	}
	t.cordoned = false
	member := t.member()
	node := member.Step.Rollout.Evacuate
	if err := r.executor.parts.nodes.Uncordon(r.work, node, resource.CordonForTurn); err != nil {
		r.reporter(member)(fmt.Sprintf("node %s stays cordoned until the next apply: %v", node, err))
	}
}
