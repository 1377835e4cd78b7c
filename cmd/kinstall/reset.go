package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func (a *app) resetCommand() *cli.Command {
	return &cli.Command{
		Name: "reset", ArgsUsage: "FILE",
		Usage: "uninstall Kubernetes from some hosts or the whole cluster",
		Description: `
Uninstall Kubernetes from some hosts or from the whole cluster, and return the
machines to their original state. This covers components, containers, images,
data, network settings, users and kernel parameters. Files that kinstall
replaced are restored. docs/guides/uninstall.md lists what a reset leaves.

A reset deletes all cluster data on these hosts, including the data of etcd and
of containers. kinstall first shows the plan and asks for confirmation. For a
whole cluster, you must type the cluster's name.

With -host, kinstall drains the nodes and updates the remaining hosts. It
refuses to remove the last control-plane node or to break etcd's quorum. A reset
of the whole cluster does not need a working API, and connects only to the hosts
that it resets.

To resume an interrupted reset, run the same command again.`,
		UsageText: `
  kinstall reset lab.hcl -host huashan      remove this host from the cluster
  kinstall reset lab.hcl -dry-run           preview a reset of the whole cluster
  kinstall reset lab.hcl                    reset the whole cluster
  kinstall reset lab.hcl -confirm wuxia     the same, without a prompt
  kinstall reset lab.hcl -packages          also uninstall packages`,
		Flags: joined([]cli.Flag{
			&cli.StringSliceFlag{Name: "host", Usage: "`HOST,…` reset only these hosts, and remove them from the cluster"},
			&cli.BoolFlag{Name: "packages", Usage: "also uninstall the packages that kinstall installed"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the plan"},
			&cli.StringFlag{Name: "confirm", Usage: "`NAME` confirm the reset of a whole cluster with the cluster's name instead of a prompt"},
		}, applyFlags(), connectionFlags(), secretFlags(), outputFlags(), inventoryFlags()),
		Action: a.reset,
	}
}

// resetOptions holds the command-line options of a reset.
type resetOptions struct {
	hosts    []string // hosts to reset that are still in the inventory
	whole    bool     // reset the whole cluster
	packages bool
}

func (r resetOptions) how() resource.Reset { return resource.Reset{Packages: r.packages} }

// The split method returns the inventory of the remaining hosts, and the hosts to reset.
func (r resetOptions) split(inv *inventory.Inventory) (remaining *inventory.Inventory, leaving []inventory.Host, err error) {
	if len(r.hosts) == 0 {
		return inv, nil, nil
	}
	for _, h := range inv.Hosts {
		if slices.Contains(r.hosts, h.Name) {
			leaving = append(leaving, h)
		}
	}
	remaining, err = inv.Without(r.hosts)
	if err != nil {
		return nil, nil, usageError("give that role to another host in the inventory, and apply first. Without -host, reset deletes the whole cluster and all its data", "kinstall reset: %s", err)
	}
	return remaining, leaving, nil
}

func (a *app) reset(c *cli.Context) error {
	r, err := requestOf(c)
	if err != nil {
		return err
	}
	r.resetOptions = resetOptions{hosts: list(c.StringSlice("host")), whole: !c.IsSet("host"), packages: c.Bool("packages")}
	if err := a.checkResetFlags(c, r); err != nil {
		return err
	}
	description := "kinstall reset"
	if c.Bool("dry-run") {
		description = "" // a.survey locks the hosts only if it gets a description
	}
	s, err := a.survey(c, r, description)
	if err != nil {
		return err
	}
	defer s.close()
	if err := a.showBeforeApply(c, nil, s); err != nil {
		return err
	}
	if err := blockingError("kinstall reset "+r.file, s.delta); err != nil {
		return err
	}
	if s.delta.Summary().Changes() == 0 && !c.Bool("json") {
		return a.print("Nothing to reset: kinstall has nothing left on these hosts.\n")
	}
	if c.Bool("dry-run") || s.delta.Summary().Changes() == 0 {
		return nil
	}
	question, answer := "\nReset these hosts? Only 'yes' is accepted: ", "yes"
	if r.whole {
		answer = s.delta.Plan.Inventory.Cluster.Name
		question = "\nAll data of this cluster will be deleted. To continue, type the cluster's name: "
	}
	if err := a.authorize(c, s.delta, c.Bool("yes") || c.String("confirm") != "", question, answer); err != nil {
		return err
	}
	report, err := a.executePlan(c, s)
	if err := a.reportResult(c, r.file, nil, s.delta, report, err); err != nil || c.Bool("json") {
		return err
	}
	if r.whole {
		return a.print("The cluster's CAs (pki) and the lock file were kept next to the inventory.\n")
	}
	return a.print(fmt.Sprintf("Remove %s from %s, or the next apply installs it again.\n", strings.Join(r.hosts, ", "), r.file))
}

// checkResetFlags rejects an incomplete or unconfirmed command line before any host is contacted.
func (a *app) checkResetFlags(c *cli.Context, r request) error {
	name := c.String("confirm")
	switch {
	case !r.whole && len(r.hosts) == 0:
		return usageError("", "kinstall reset: -host requires at least one host")
	case !r.whole && name != "":
		return usageError("use -yes to reset hosts without confirmation", "kinstall reset: -confirm is for a whole cluster")
	case c.Bool("dry-run"):
		return nil
	case r.whole && c.Bool("yes") && name == "":
		return usageError("run `kinstall backup` first: reset deletes all data of the cluster. Then add -confirm NAME, with the cluster's name", "kinstall reset: -yes is not enough for a whole cluster")
	case c.Bool("yes") || name != "":
		return nil
	}
	flag := "-yes"
	if r.whole {
		flag = "-confirm NAME, with the cluster's name,"
	}
	if c.Bool("json") {
		return usageError("add "+flag, "kinstall reset: can't prompt for confirmation with -json")
	}
	if _, missing := os.Stat(r.file); missing == nil && !a.inTerminal {
		return usageError("add "+flag+" to reset without a prompt, or -dry-run to preview the reset", "kinstall reset: there is no terminal for the confirmation prompt")
	}
	return nil
}

// checkReset rejects cluster and host names that do not match the inventory.
func checkReset(c *cli.Context, inv *inventory.Inventory, r resetOptions) error {
	if name := c.String("confirm"); r.whole && name != "" && name != inv.Cluster.Name {
		return usageError("", "kinstall reset: the cluster of %s is called %q, not %q", inv.Path, inv.Cluster.Name, name)
	}
	return checkHosts(c, inv, "host", r.hosts)
}
