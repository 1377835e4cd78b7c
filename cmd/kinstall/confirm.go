package main

import (
	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/render"
)

// confirm prompts the user to confirm the planned changes. It first prints the destructive changes
// again, because they are at the top of the plan and may have scrolled off the screen.
func (a *app) confirm(c *cli.Context, d *plan.Delta, question, wanted string) error {
	width, _ := a.dimensions()
	if err := render.Reminder(a.out, render.NewDocument(d), render.Options{Color: a.color(a.outTerminal, c.Bool("no-color")), Width: width}); err != nil {
		return err
	}
	return a.ask(c.Context, question, wanted)
}
