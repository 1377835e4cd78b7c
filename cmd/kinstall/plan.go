package main

import (
	"cmp"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
)

func (a *app) planCommand() *cli.Command {
	return &cli.Command{
		Name: "plan", ArgsUsage: "[FILE]",
		Usage: "preview the changes that apply would make",
		Description: `
Show the changes that apply would make on each host, and the reason for each
change. The command changes nothing on the hosts or on your workstation.

docs/concepts/reading-a-plan.md explains the output.`,
		UsageText: `
  kinstall plan lab.hcl
  kinstall plan lab.hcl -limit emei,shaolin
  kinstall plan lab.hcl -skip-unreachable
  kinstall plan lab.hcl -var version=1.37.3 -show-addresses
  kinstall plan lab.hcl -out lab.plan       save it to review and apply later
  kinstall plan lab.hcl -json | jq -r '.changes[] | .host + " " + .id'

  # In CI: exit with 0 if there is nothing to do, and 2 if changes are pending.
  kinstall plan lab.hcl -detailed-exitcode`,
		Flags: joined([]cli.Flag{
			&cli.BoolFlag{Name: "detailed-exitcode", Usage: "exit with code 2 if changes are pending or the cluster is unhealthy"},
			formatFlag(),
			&cli.BoolFlag{Name: "json", Usage: "same as -format json (docs/reference/plan-json.md)"},
			&cli.StringFlag{Name: "out", Usage: "`FILE` save the plan for kinstall show and kinstall apply (docs/guides/reviews.md)"},
		}, hostFlags(), secretFlags(), outputFlags(), inventoryFlags()),
		Action: a.plan,
	}
}

func (a *app) plan(c *cli.Context) error {
	r, err := requestOf(c)
	if err != nil {
		return err
	}
	out := c.String("out")
	if err := checkOut(c, out); err != nil {
		return err
	}
	format, err := formatOf(c)
	if err != nil {
		return err
	}
	s, err := a.survey(c, r, "")
	if err != nil {
		return a.commentOn(c, err)
	}
	s.close() // disconnect first, so that a signal during printing exits immediately
	if out != "" {
		if err := a.savePlan(out, r, s); err != nil {
			return err
		}
	}
	doc := render.NewDocument(s.Delta)
	if !format.Pages {
		doc.Warnings = inventory.JSONDiagnostics(s.warnings)
	}
	err = a.printPlan(c, format, doc)
	if err == nil && out != "" {
		a.printNotice(fmt.Sprintf("Saved as %s. To view it: kinstall show %s; to apply it: kinstall apply %s", out, out, out))
	}
	return cmp.Or(err, planExit(c, s.Delta))
}

// planExit returns the error that sets the exit code of a printed plan.
func planExit(c *cli.Context, d *plan.Delta) error {
	switch {
	case len(d.Problems) > 0:
		return exit.Silently(problemCode(d))
	case d.Blocked():
		return exit.Silently(exit.Unreachable)
	case incomplete(d) != nil:
		return incomplete(d)
	case d.HealthUnknown() && d.Summary().Changes()+len(d.Later) == 0:
		return exit.Silently(exit.Failure)
	case c.Bool("detailed-exitcode") && d.Summary().Changes()+len(d.Later)+len(d.Health) > 0:
		return exit.Silently(exit.Changes)
	}
	return nil
}
