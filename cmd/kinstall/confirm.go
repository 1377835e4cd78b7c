package main

import (
	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/render"
)

// confirm asks whether to apply a delta. It first repeats the delta's destructive changes,
// because the top of a long plan has scrolled off the screen by now.
func (a *app) confirm(c *cli.Context, d *plan.Delta, question, wanted string) error {
	width, _ := a.dimensions()
	if err := render.Reminder(a.out, render.NewDocument(d), render.Options{Color: a.color(a.outTerminal, c.Bool("no-color")), Width: width}); err != nil {
		return err
	}
	return a.ask(c.Context, question, wanted)
}
