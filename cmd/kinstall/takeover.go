package main

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
)

// takeoverFlags returns the flags of `kinstall import` that roll back or finalize a takeover.
func takeoverFlags() []cli.Flag {
	return joined([]cli.Flag{
		&cli.BoolFlag{Name: string(plan.TakeoverRollback), Usage: "return the cluster of the inventory FILE to kubeadm"},
		&cli.BoolFlag{Name: string(plan.TakeoverFinalize), Usage: "delete kubeadm's files and objects from the cluster of the inventory FILE; a rollback is then impossible"},
		&cli.BoolFlag{Name: "dry-run", Usage: "with -rollback or -finalize: only show the plan"},
		&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "with -rollback or -finalize: do not ask for confirmation"},
		lockTimeoutFlag(), observeTimeoutFlag(), noPagerFlag(),
	}, secretFlags(), inventoryFlags())
}

// takeoverEnd returns the end of a takeover that the flags of `kinstall import` select, or "".
func takeoverEnd(c *cli.Context) (plan.TakeoverEnd, error) {
	rollback, finalize := c.Bool(string(plan.TakeoverRollback)), c.Bool(string(plan.TakeoverFinalize))
	switch {
	case rollback && finalize:
		return "", exit.Usage("", "kinstall import: -rollback and -finalize can't be used together")
	case rollback:
		return plan.TakeoverRollback, nil
	case finalize:
		return plan.TakeoverFinalize, nil
	case c.Bool("dry-run"):
		return "", exit.Usage("an import changes no host, so you can run it without the flag", "kinstall import: -dry-run requires -rollback or -finalize")
	}
	return "", nil
}

// endTakeover rolls back or finalizes the takeover of a kubeadm cluster.
func (a *app) endTakeover(c *cli.Context, end plan.TakeoverEnd) error {
	r, err := requestOf(c)
	if err != nil {
		return err
	}
	r.adapt = func(_ *pipeline.Prepared, p *plan.Plan) (*plan.Plan, error) { return p.EndTakeover(end), nil }
	command := "kinstall import -" + string(end)
	description := command
	if c.Bool("dry-run") {
		description = "" // a.survey locks the hosts only if it gets a description
	} else if _, missing := os.Stat(r.File); missing == nil && !c.Bool("yes") && !a.InTerminal {
		return exit.Usage("add -yes to continue without a prompt, or -dry-run to see the plan", "%s: there is no terminal for the confirmation prompt", command)
	}
	s, err := a.survey(c, r, description)
	if err != nil {
		return err
	}
	defer s.close()
	d := s.Delta
	if len(d.Items)+len(d.Problems)+len(d.Unreachable) == 0 {
		return a.print("Nothing to roll back: kinstall has changed nothing on these hosts.\n")
	}
	if err := a.showBeforeApply(c, nil, s); err != nil {
		return err
	}
	if n := len(d.Unreachable); n > 0 {
		return &exit.Error{Code: exit.Unreachable, Err: fmt.Errorf("%s unreachable, nothing was changed", english.Agree(n, "host is", "hosts are")), Advice: command + " needs all hosts"}
	}
	if err := blockingError(nil, d); err != nil || c.Bool("dry-run") {
		return err
	}
	question, done := "\nReturn the cluster to kubeadm? Only 'yes' is accepted: ", "kubeadm manages the cluster again. To repeat the takeover: kinstall apply "+r.File+"\n"
	if end == plan.TakeoverFinalize {
		question, done = "\nThis can't be undone. Finalize the takeover? Only 'yes' is accepted: ", "The takeover is final. You can remove imported_from from "+r.File+", and uninstall the kubeadm package.\n"
	}
	if !c.Bool("yes") {
		if err := a.confirm(c, d, question, "yes"); err != nil {
			return err
		}
	}
	a.resumeCommand = command + " " + r.File
	report, err := a.executePlan(c, s)
	if err := a.reportResult(c, r.File, nil, d, report, err); err != nil {
		return err
	}
	return a.print(done)
}
