package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/cmd/internal/support"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/status"
	"github.com/kinstall/kinstall/provision/localfile"
)

// watchInterval is the pause between refreshes of status -watch.
const watchInterval = 5 * time.Second

func (a *app) statusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", ArgsUsage: "[FILE]",
		Usage: "show the health of the cluster",
		Description: `
Show the health of the cluster. The first line says "healthy" if a new pod would
start, and shows the worst finding otherwise. A check that could not run is
"unknown". Nothing is changed or locked. docs/guides/status.md explains each
finding.

The exit code is 0 if the cluster is healthy, 1 if it is not or a check could
not run, and 4 if a host can't be reached.`,
		UsageText: `
  kinstall status lab.hcl
  kinstall status lab.hcl -watch
  kinstall status lab.hcl -json | jq -r '.findings[].text'

  # In a cron job: print, and therefore send mail, only if there is a problem.
  out=$(kinstall status lab.hcl 2>&1) || echo "$out"`,
		Flags: joined([]cli.Flag{
			&cli.BoolFlag{Name: "watch", Usage: "refresh every 5 seconds until you press Ctrl-C"},
			&cli.BoolFlag{Name: "json", Usage: "print the status as JSON (docs/status.schema.json); with -watch, print one object per line"},
			&cli.BoolFlag{Name: "prometheus", Usage: "print the status in Prometheus' text format"},
			&cli.StringFlag{Name: "support-bundle", Usage: "`FILE` also write an archive for a bug report to this new file", TakesFile: true},
			noColorFlag(),
			parallelismFlag(), observeTimeoutFlag(),
		}, becomeFlags(), secretFlags(), inventoryFlags()),
		Action: a.runStatus,
	}
}

func (a *app) runStatus(c *cli.Context) error {
	ctx := c.Context
	r, err := requestOf(c)
	if err != nil {
		return err
	}
	if err := checkStatusFlags(c); err != nil {
		return err
	}
	r.Partial = true
	r.compile = func(inv *inventory.Inventory, lock *inventory.Lock, secret pipeline.Passphrase) (*pipeline.Prepared, hcl.Diagnostics, error) {
		return a.backend.PrepareStatus(ctx, inv, lock, secret)
	}
	r.adapt = func(_ *pipeline.Prepared, p *plan.Plan) (*plan.Plan, error) {
		return p.Ask(status.QueriesFor(p.Inventory)...), nil
	}
	s, err := a.survey(c, r, "")
	if err != nil {
		return err
	}
	defer s.close()
	for {
		doc := status.NewWithout(s.Delta, s.Fleet.Look(ctx, s.Delta, status.Checks(s.Delta)), s.unread)
		if ctx.Err() != nil {
			return ctx.Err() // the last checks were canceled
		}
		if err := a.printStatus(c, doc); err != nil {
			return err
		}
		if !c.Bool("watch") {
			return cmp.Or(a.saveSupportBundle(c, s, doc), statusCode(doc))
		}
		select {
		case <-a.After(watchInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := s.Refresh(ctx); err != nil {
			return err
		}
	}
}

func checkStatusFlags(c *cli.Context) error {
	bundle := c.String("support-bundle")
	switch _, missing := os.Lstat(bundle); {
	case c.Bool("prometheus") && (c.Bool("json") || c.Bool("watch")):
		return exit.Usage("", "kinstall status: -prometheus can't be used with -json or -watch")
	case c.IsSet("support-bundle") && (bundle == "" || c.Bool("watch")):
		return exit.Usage("", "kinstall status: -support-bundle requires a file name, and can't be used with -watch")
	case missing == nil:
		return exit.Usage("choose another file name", "kinstall status: %s exists, so it was not overwritten", bundle)
	}
	return nil
}

func (a *app) saveSupportBundle(c *cli.Context, s *survey, doc status.Document) error {
	path := c.String("support-bundle")
	if path == "" {
		return nil
	}
	bundle, err := support.Collect(c.Context, versionText(), s.Delta, doc, s.Fleet.Observe)
	if err == nil {
		err = localfile.ReplaceBy(path, 0o600, bundle.Write)
	}
	if err != nil {
		return fmt.Errorf("the support bundle was not saved: %w", err)
	}
	a.printNotice("Saved as " + path + ". It has names, addresses and logs of your hosts, so review it before you share it.")
	return nil
}

func statusCode(doc status.Document) error {
	switch {
	case doc.Unreachable():
		return exit.Silently(exit.Unreachable)
	case !doc.Well:
		return exit.Silently(exit.Failure)
	}
	return nil
}

// printStatus prints the status. With -watch on a terminal, it clears the screen first.
func (a *app) printStatus(c *cli.Context, doc status.Document) error {
	if c.Bool("prometheus") {
		return render.Metrics(a.Out, doc)
	}
	var page bytes.Buffer
	watch := c.Bool("watch")
	if c.Bool("json") {
		encoder := json.NewEncoder(&page)
		encoder.SetEscapeHTML(false)
		if !watch {
			encoder.SetIndent("", "  ")
		}
		if err := encoder.Encode(doc); err != nil {
			return err
		}
	} else {
		if watch && a.OutTerminal && a.Getenv("TERM") != "dumb" {
			page.WriteString("\x1b[H\x1b[2J")
		}
		width, _ := a.Dimensions()
		if err := render.Status(&page, doc, render.Options{Color: a.Color(a.OutTerminal, c.Bool("no-color")), Width: width}); err != nil {
			return err
		}
		if watch {
			page.WriteByte('\n')
		}
	}
	_, err := a.Out.Write(page.Bytes())
	return err
}
