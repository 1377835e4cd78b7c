package main

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/saved"
)

func (a *app) showCommand() *cli.Command {
	return &cli.Command{
		Name: "show", ArgsUsage: "FILE",
		Usage: "print a saved plan",
		Description: `
Print a plan that was saved with 'kinstall plan -out'. The output is the same as
when the plan was saved. The command needs only that file, and does not connect
to any host.`,
		UsageText: `
  kinstall show lab.plan
  kinstall show lab.plan -verbose
  kinstall show lab.plan -json | jq .summary
  kinstall show lab.plan -format markdown         for a pull request comment
  kinstall show lab.plan -format html >lab.html   for a browser`,
		Flags: joined([]cli.Flag{
			formatFlag(),
			&cli.BoolFlag{Name: "json", Usage: "same as -format json (docs/reference/plan-json.md)"},
		}, outputFlags()),
		Action: a.show,
	}
}

func (a *app) show(c *cli.Context) error {
	format, err := formatOf(c)
	if err != nil {
		return err
	}
	p, err := planOf(c)
	if err != nil {
		return err
	}
	return a.printPlan(c, format, p.Document)
}

// planOf reads the saved plan in the command's only argument.
func planOf(c *cli.Context) (saved.Plan, error) {
	path := c.Args().First()
	if c.NArg() != 1 || path == "" {
		return saved.Plan{}, exit.Usage(fmt.Sprintf("for example: kinstall %s lab.plan", c.Command.Name), "kinstall %s: expected one saved plan", c.Command.Name)
	}
	content, err := readSavedPlan(path)
	if err != nil {
		return saved.Plan{}, err
	}
	if content == nil {
		return saved.Plan{}, exit.Usage(fmt.Sprintf("to save the plan of an inventory, run: kinstall plan %s -out FILE", path), "%s is not a saved plan", path)
	}
	p, err := saved.Decode(content)
	if err != nil {
		return saved.Plan{}, &exit.Error{Code: exit.Failure, Advice: exit.HintOf(err), Err: fmt.Errorf("%s can't be shown: %w", path, err)}
	}
	return p, nil
}
