package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/fleet"
)

func (a *app) rebootCommand() *cli.Command {
	return &cli.Command{
		Name: "reboot", ArgsUsage: "[FILE]",
		Usage: "reboot hosts one at a time, and patch their operating system",
		Description: `
Show a plan, ask for confirmation, and reboot the hosts. Workers reboot first,
in the batches of the rollout block. Control-plane nodes, etcd members and load
balancers follow, one at a time. No change of the inventory is applied.

Before a host reboots, the other hosts must be healthy. kinstall drains its
node, and moves etcd's leadership and the VIP to other hosts. Afterwards, its
services must be healthy and a new pod must start before the node is uncordoned.
The next host waits until the workloads have recovered.

A host that does not come back stops the run. To resume, run the same command
again within three days, on any workstation. See docs/guides/reboot.md.`,
		UsageText: `
  kinstall reboot lab.hcl
  kinstall reboot lab.hcl -dry-run            only show the plan
  kinstall reboot lab.hcl -limit huashan      reboot only this host
  kinstall reboot lab.hcl -if-required        reboot the hosts that need it
  kinstall reboot lab.hcl -upgrade-packages   patch each host before its reboot`,
		Flags: joined([]cli.Flag{
			&cli.StringSliceFlag{Name: "limit", Usage: "`HOST,…` reboot only these hosts"},
			&cli.BoolFlag{Name: "if-required", Usage: "reboot only the hosts that need it, such as those with a newer kernel installed"},
			&cli.BoolFlag{Name: "upgrade-packages", Usage: "upgrade each drained host with apt or dnf first, except Docker, BIRD and Open vSwitch"},
			&cli.DurationFlag{Name: "reboot-timeout", Usage: "`DURATION` how long to wait for a host to come back (default 15m0s)", Action: notNegative("reboot-timeout")},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the plan"},
			acceptOutageFlag(),
		}, without(applyFlags(), "confirm-timeout", "allow-revert"), connectionFlags(), secretFlags(), outputFlags(), inventoryFlags()),
		Action: a.reboot,
	}
}

func (a *app) reboot(c *cli.Context) error {
	r, err := requestOf(c)
	if err != nil {
		return err
	}
	if err := a.checkRebootFlags(c, r); err != nil {
		return err
	}
	options := plan.RebootOptions{
		Hosts: r.Limit, IfRequired: c.Bool("if-required"), UpgradePackages: c.Bool("upgrade-packages"),
		Timeout: c.Duration("reboot-timeout"), Parallelism: cmp.Or(c.Int("parallelism"), fleet.DefaultParallelism), Now: a.Now(),
	}
	r.adapt = func(whole *pipeline.Prepared, _ *plan.Plan) (*plan.Plan, error) {
		return whole.Plan.Reboot(options), nil
	}
	description := "kinstall reboot"
	if c.Bool("dry-run") {
		description = "" // a.survey locks the hosts only if it gets a description
	}
	s, err := a.survey(c, r, description)
	if err != nil {
		return err
	}
	defer s.close()
	blocked := blockingError(nil, s.Delta)
	if blocked == nil && len(s.Delta.Items) == 0 && !c.Bool("json") {
		return a.printNoReboots(s.Delta)
	}
	if err := cmp.Or(a.showBeforeApply(c, nil, s), blocked); err != nil || c.Bool("dry-run") {
		return err
	}
	if !c.Bool("yes") {
		if err := a.confirm(c, s.Delta, "\nReboot these hosts? Only 'yes' is accepted: ", "yes"); err != nil {
			return err
		}
	}
	report, err := a.executePlan(c, s)
	return a.reportResult(c, r.File, nil, s.Delta, report, err)
}

// printNoReboots prints the result of a rolling reboot that has no host to reboot.
func (a *app) printNoReboots(d *plan.Delta) error {
	for _, risk := range d.Risks {
		fmt.Fprintln(a.Err, render.Clean(fmt.Sprintf("Warning: %s %s", location(risk.Host), render.WithCode(risk.Summary, risk.Code))))
	}
	return a.print("No host needs a reboot.\n" + skippedHostsText(d))
}

// checkRebootFlags rejects an unconfirmed command line before any host is contacted.
func (a *app) checkRebootFlags(c *cli.Context, r request) error {
	switch {
	case c.Bool("yes") || c.Bool("dry-run"):
		return nil
	case c.Bool("json"):
		return exit.Usage("add -yes", "kinstall reboot: -json cannot prompt for confirmation")
	}
	if _, missing := os.Stat(r.File); missing == nil && !a.InTerminal {
		return exit.Usage("add -yes to reboot without confirmation, or -dry-run to review the plan first", "kinstall reboot: there is no terminal for the confirmation prompt")
	}
	return nil
}

// packagesText lists the packages that an upgrade has left, each with its hosts.
func packagesText(packages []provision.OutdatedPackage) string {
	if len(packages) == 0 {
		return ""
	}
	hosts := map[string][]string{}
	for _, p := range packages {
		line := render.Clean(p.Name) + ": " + p.Reason
		hosts[line] = append(hosts[line], p.Host)
	}
	text := "These packages are still outdated (docs/guides/reboot.md#upgrade-packages):\n"
	for _, line := range slices.Sorted(maps.Keys(hosts)) {
		text += fmt.Sprintf("  %s (%s)\n", line, strings.Join(hosts[line], ", "))
	}
	return text + "\n"
}
