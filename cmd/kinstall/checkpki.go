package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
)

// pkiCheckTimeout is how long checkPKI waits for the control-plane nodes. The commands that call
// checkPKI can continue even if no node responds.
const pkiCheckTimeout = 10 * time.Second

// pkiError turns the result of plan.Plan.CheckPKI into the error that ends a command.
func pkiError(problem *plan.Problem) error {
	if problem == nil {
		return nil
	}
	return &exitError{code: exitFailure, err: errors.New(render.WithCode(problem.Summary, problem.Code)), hint: problem.Hint}
}

// observePKI queries the control-plane nodes for the cluster's keys. It fails if no node responds.
// It prints a warning for each unreachable node, because that node may have newer keys than the
// nodes that responded.
func (a *app) observePKI(ctx context.Context, inv *inventory.Inventory, hosts connectedFleet) (plan.Observed, error) {
	var names []string
	for _, h := range plan.ControlPlane(inv) {
		names = append(names, h.Name)
	}
	if err := hosts.CheckAccess(ctx, names); err != nil {
		return plan.Observed{}, fmt.Errorf("did not connect to any host: %w", err)
	}
	observed := hosts.ObservePKI(ctx)
	if errors.Is(ctx.Err(), context.Canceled) {
		return observed, ctx.Err()
	}
	var failures []error
	for _, name := range names {
		if err := observed.Hosts[name].Err; err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) > 0 && len(failures) == len(names) {
		return observed, &exitError{code: exitUnreachable, err: fmt.Errorf("no control-plane node can be reached: %w", errors.Join(failures...))}
	}
	for _, err := range failures {
		a.printNotice("Warning: a control-plane node was not checked: " + render.Clean(err.Error()))
	}
	return observed, panicIn(observed)
}

// checkPKI returns an error if the pki directory is outdated or belongs to another cluster. If no
// control-plane node responds, it only prints a warning, because the calling command can work
// without those nodes.
func (a *app) checkPKI(ctx context.Context, p *plan.Plan, hosts connectedFleet) error {
	limited, cancel := context.WithTimeout(ctx, pkiCheckTimeout)
	defer cancel()
	observed, err := a.observePKI(limited, p.Inventory, hosts)
	if err == nil {
		return pkiError(p.CheckPKI(observed))
	}
	if ctx.Err() == nil {
		reason, _, _ := strings.Cut(err.Error(), "\n")
		a.printNotice(fmt.Sprintf("Warning: could not check whether %s is up to date: %s", p.Inventory.PKI.Dir, render.Clean(reason)))
	}
	return ctx.Err()
}

// verifyPKI opens the pki directory and compares it with the keys observed in the cluster.
func verifyPKI(inv *inventory.Inventory, secret passphrase, observed plan.Observed) error {
	store, err := openPKI(inv, secret)
	if err != nil {
		return err
	}
	return pkiError(plan.PKIPlan(inv, store).CheckPKI(observed))
}

// askOnce wraps a passphrase function and caches its first result. A command that opens the pki
// directory twice then prompts only once.
func askOnce(ask passphrase) passphrase {
	var once sync.Once
	var answer string
	var err error
	return func(isNew bool) (string, error) {
		once.Do(func() { answer, err = ask(isNew) })
		return answer, err
	}
}
