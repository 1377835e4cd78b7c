package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/kinstall/internal/checkout"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/provision/addon"
	"github.com/kinstall/kinstall/provision/fleet"
)

func allowRevertFlag() cli.Flag {
	return &cli.BoolFlag{Name: "allow-revert", Usage: "continue although the plan undoes a later apply, or changes an add-on that another tool has taken over"}
}

// checkoutOf describes the directory of an inventory.
func checkoutOf(ctx context.Context, inv *inventory.Inventory, varFiles []string) fact.Checkout {
	parts, _ := inventory.Parts(inv.Path) // loading has reported an error
	inputs := slices.Concat(parts, varFiles, plan.OperatorFiles(inv))
	for _, a := range inv.Addons {
		inputs = append(inputs, addon.Files(a)...)
	}
	return checkout.Inspect(ctx, fleet.User(), filepath.Join(inv.Dir, filepath.Base(inv.Path)), inputs)
}

// authorize returns nil if the command may apply the delta. Unless the delta is confirmed already,
// for example by -yes, it asks the question and expects the wanted answer.
//
// A delta that undoes someone else's work needs more: -allow-revert, or an answer other than "yes".
func (a *app) authorize(c *cli.Context, d *plan.Delta, confirmed bool, question, wanted string) error {
	revert := revertError(d)
	if c.Bool("allow-revert") {
		revert = nil
	}
	switch {
	case confirmed:
		return revert
	case revert != nil && wanted == "yes":
		question, wanted = "\nThis plan undoes changes that were made elsewhere. To continue, type 'revert': ", "revert"
	}
	return a.confirm(c, d, question, wanted)
}

// revertError returns the reason why a delta needs -allow-revert, or nil.
func revertError(d *plan.Delta) error {
	if d.History().Outdated() {
		return &exit.Error{Code: exit.Failure, Err: errors.New("the inventory is outdated: the plan undoes a later apply; nothing was changed"),
			Advice: "update the inventory, for example with `git pull`. To undo that apply on purpose, add -allow-revert"}
	}
	for _, c := range d.ContestedAddons() {
		if c.Changes {
			return &exit.Error{Code: exit.Failure, Err: fmt.Errorf("%s, and the plan undoes that; nothing was changed", c.Summary),
				Advice: "to leave it alone, set install_once = true, or replace its block with a `removed` block. To take it back, add -allow-revert"}
		}
	}
	return nil
}

// confirm prompts the user to confirm the planned changes. It first prints the destructive changes
// again, because they are at the top of the plan and may have scrolled off the screen.
func (a *app) confirm(c *cli.Context, d *plan.Delta, question, wanted string) error {
	width, _ := a.Dimensions()
	doc := render.NewDocument(d)
	if err := render.Reminder(a.Out, doc, render.Options{Color: a.Color(a.OutTerminal, c.Bool("no-color")), Width: width}); err != nil {
		return err
	}
	if a.paged {
		fmt.Fprintln(a.Out, "\n"+render.SummaryLine(doc))
	}
	return a.ask(c.Context, question, wanted)
}
