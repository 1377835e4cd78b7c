package main

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/review"
)

func (a *app) diffCommand() *cli.Command {
	return &cli.Command{
		Name: "diff", ArgsUsage: "[OLD] [NEW]",
		Usage: "preview an installation or a change without the machines",
		Description: `
Show what an apply of the inventory NEW would do to a healthy cluster that
matches OLD. OLD is a file or a git revision. NEW defaults to inventory.hcl.

If OLD is omitted, is /dev/null, or is a revision without the inventory, show
the first installation. A single file is OLD if it is not inventory.hcl, and
the current directory has an inventory.hcl. Otherwise it is NEW.

The command needs no SSH, no pki/ and no secret. It reads no file outside the
two checkouts, runs no program that they name, and uses no credentials. It can't
know about drift, health or workloads, so its plan can't be saved or applied.
See docs/guides/reviews.md.`,
		UsageText: `
  kinstall diff inventory.hcl               the first installation
  kinstall diff HEAD                        your uncommitted changes
  kinstall diff origin/main lab.hcl
  kinstall diff ../main/inventory.hcl inventory.hcl -format markdown`,
		Flags: joined([]cli.Flag{
			&cli.BoolFlag{Name: "download", Usage: "download the charts and manifests that the inventories name, without logging in"},
			&cli.BoolFlag{Name: "detailed-exitcode", Usage: "exit with code 2 if there are changes to apply"},
			formatFlag(),
			&cli.BoolFlag{Name: "json", Usage: "same as -format json (docs/reference/plan-json.md)"},
		}, outputFlags(), without(inventoryFlags(), "bundle")),
		Action: a.diff,
	}
}

func (a *app) diff(c *cli.Context) error {
	if c.NArg() > 2 || c.NArg() > 0 && c.Args().First() == "" { // a CI variable may be unset
		return exit.Usage("for example: kinstall diff origin/main inventory.hcl. To compare an inventory with its cluster, use `kinstall plan`", "kinstall diff: expected an old and a new inventory")
	}
	format, err := formatOf(c)
	if err != nil {
		return err
	}
	vars, err := assignments(c.Command, c.StringSlice("var"))
	if err != nil {
		return err
	}
	old, changed := diffSides(c.Args())
	result, err := review.Compare(c.Context, review.Request{
		Old: old, New: changed, Vars: vars, VarFiles: c.StringSlice("var-file"), Download: c.Bool("download"), Now: a.Now(),
	})
	if err != nil {
		return a.commentOn(c, err)
	}
	if result.Diags.HasErrors() || !format.Pages { // the text has the warnings
		if err := a.diagnoseFor(c, result.Sources, result.Diags); err != nil {
			return err
		}
	}
	doc := result.Document()
	err = cmp.Or(a.printPlan(c, format, doc), result.Incomplete, planExit(c, result.Delta))
	if err == nil && c.Bool("detailed-exitcode") && (len(doc.Offline.ChangedSecrets) > 0 || doc.Offline.OldInvalid) {
		return exit.Silently(exit.Changes)
	}
	return err
}

// diffSides returns OLD and NEW. OLD is empty for a first installation.
func diffSides(args cli.Args) (old, changed string) {
	old, changed = args.First(), cmp.Or(args.Get(1), starterFile)
	if old == os.DevNull {
		return "", changed
	}
	if args.Len() == 1 && filepath.Ext(old) == ".hcl" && !strings.Contains(old, ":") { // not a revision
		given, _ := os.Stat(old)
		if usual, err := os.Stat(starterFile); err != nil || os.SameFile(given, usual) {
			return "", old
		}
	}
	return old, changed
}

// previewCommand returns the command that prints the first installation of an inventory.
func previewCommand(path string) string {
	if path == starterFile {
		return "kinstall diff " + path
	}
	return "kinstall diff " + os.DevNull + " " + path
}
