package main

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/e2e/lab"
)

func faultCommand() *cli.Command {
	description := "The fault lasts until you run lab heal HOST. The faults are:\n"
	for _, f := range lab.Faults() {
		description += fmt.Sprintf("\n%-18s %s", f.Name, f.Description)
	}
	return &cli.Command{
		Name: "fault", Usage: "stage a partial failure of a machine", Description: description,
		UsageText: "lab fault NAME HOST\n\n   lab fault hung-disk shaolin",
		Action: func(c *cli.Context) error {
			if c.NArg() != 2 {
				return fmt.Errorf("fault: want NAME and HOST, got %d arguments; lab fault -h lists the names", c.NArg())
			}
			l, err := open(c)
			if err != nil {
				return err
			}
			return l.Inject(c.Context, c.Args().Get(0), c.Args().Get(1))
		},
	}
}
