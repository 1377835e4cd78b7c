package main

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/render"
)

func (a *app) graphCommand() *cli.Command {
	return &cli.Command{
		Name: "graph", ArgsUsage: "FILE",
		Usage: "print the dependency graph of a saved plan",
		Description: `
Print the changes of a saved plan and the dependencies between them, for
Graphviz or Mermaid. FILE is a plan from 'kinstall plan -out'. The command does
not connect to any host.

A graph of many hosts is too large to read. Select a few hosts with -limit, or
browse each step's dependencies with 'kinstall show FILE -format html'.`,
		UsageText: `
  kinstall graph lab.plan | dot -Tsvg >lab.svg
  kinstall graph lab.plan -limit emei -format mermaid`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "format", Usage: "`FORMAT` output format: " + strings.Join(render.GraphFormats(), " or ") + " (default dot)"},
			&cli.StringSliceFlag{Name: "limit", Usage: "`HOST,…` include only these hosts"},
		},
		Action: a.graph,
	}
}

func (a *app) graph(c *cli.Context) error {
	formats := render.GraphFormats()
	format := cmp.Or(c.String("format"), formats[0])
	if !slices.Contains(formats, format) {
		return exit.Usage("use one of "+strings.Join(formats, ", "), "kinstall graph: -format %q is not known", format)
	}
	p, err := planOf(c)
	if err != nil {
		return err
	}
	places := list(c.StringSlice("limit"))
	for _, place := range places {
		named := func(h render.Host) bool { return h.Name == place }
		if place != plan.Operator && place != plan.Cluster && !slices.ContainsFunc(p.Document.Hosts, named) {
			return exit.Usage("", "kinstall graph: -limit: the plan has no host %s", place)
		}
	}
	b := &bytes.Buffer{}
	if err := render.Graph(b, format, p.Document, places); err != nil {
		return err
	}
	return a.print(b.String())
}
