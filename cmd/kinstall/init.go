package main

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/localfile"
)

// starterFile is the default file name for init.
const starterFile = "inventory.hcl"

func (a *app) initCommand() *cli.Command {
	return &cli.Command{
		Name: "init", ArgsUsage: "[FILE]",
		Usage: "create a starter inventory",
		Description: `
Create a starter inventory, with comments that explain the settings. FILE
defaults to inventory.hcl. An existing file is never overwritten.`,
		UsageText: `
  kinstall init
  kinstall init lab.hcl`,
		Action: a.init,
	}
}

func (a *app) init(c *cli.Context) error {
	path := starterFile
	if args := c.Args().Slice(); len(args) > 1 {
		return exit.Usage("", "kinstall init: one file at a time")
	} else if len(args) == 1 {
		path = args[0]
	}
	if _, err := os.Lstat(path); err == nil {
		return exit.Usage("choose another file name, or remove the file first", "%s already exists and was not overwritten", path)
	}
	if err := localfile.Replace(path, inventory.Starter(), 0o644); err != nil {
		return err
	}
	return a.print(fmt.Sprintf("Wrote %s. Put your hosts' addresses into it, then:\n  kinstall validate %[1]s\n  kinstall plan %[1]s\n", path))
}
