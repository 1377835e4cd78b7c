package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func (a *app) resetCommand() *cli.Command {
	return &cli.Command{
		Name: "reset", ArgsUsage: "[FILE]",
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
			&cli.StringFlag{Name: "left-by", Usage: "`CLUSTER` with -host: clean machines that this earlier cluster has left installed, and change no other host"},
			&cli.BoolFlag{Name: "packages", Usage: "also uninstall the packages that kinstall installed"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the plan"},
			&cli.StringFlag{Name: "confirm", Usage: "`NAME` confirm the reset of a whole cluster with the cluster's name instead of a prompt"},
			acceptOutageFlag(),
		}, applyFlags(), connectionFlags(), secretFlags(), outputFlags(), inventoryFlags()),
		Action: a.reset,
	}
}

// resetRequest is a request with the command-line options of a reset.
type resetRequest struct {
	request
	hosts []string // hosts to reset that are still in the inventory
	whole bool     // reset the whole cluster
}

// resetRequestOf returns a request that plans the remaining hosts, and resets the others.
func (a *app) resetRequestOf(c *cli.Context) (resetRequest, error) {
	ordinary, err := requestOf(c)
	r := resetRequest{request: ordinary, hosts: list(c.StringSlice("host")), whole: !c.IsSet("host")}
	how := resource.Reset{Packages: c.Bool("packages")}
	if c.IsSet("left-by") {
		return a.leftoverRequest(c, r, how), err
	}
	var remaining *inventory.Inventory
	var leaving []inventory.Host
	r.check = func(inv *inventory.Inventory) (err error) {
		if err = checkReset(c, inv, r); err != nil || r.whole {
			return err
		}
		leaving = slices.DeleteFunc(slices.Clone(inv.Hosts), func(h inventory.Host) bool { return !slices.Contains(r.hosts, h.Name) })
		if remaining, err = inv.Without(r.hosts); err != nil {
			return exit.Usage("give that role to another host in the inventory, and apply first. Without -host, reset deletes the whole cluster and all its data", "kinstall reset: %s", err)
		}
		return nil
	}
	r.compile = func(inv *inventory.Inventory, lock *inventory.Lock, secret pipeline.Passphrase) (*pipeline.Prepared, hcl.Diagnostics, error) {
		if r.whole {
			compiled, err := a.backend.PrepareReset(inv, how, secret)
			return compiled, nil, err
		}
		return a.backend.Prepare(c.Context, remaining, lock, secret, "")
	}
	if !r.whole {
		r.adapt = func(_ *pipeline.Prepared, p *plan.Plan) (*plan.Plan, error) { return p.Reset(leaving, how), nil }
	}
	return r, err
}

// leftoverRequest returns a request that uninstalls an earlier cluster from some hosts.
func (a *app) leftoverRequest(c *cli.Context, r resetRequest, how resource.Reset) resetRequest {
	r.check = func(inv *inventory.Inventory) error { return checkReset(c, inv, r) }
	r.compile = func(inv *inventory.Inventory, _ *inventory.Lock, secret pipeline.Passphrase) (*pipeline.Prepared, hcl.Diagnostics, error) {
		earlier := *inv
		earlier.Cluster.Name = c.String("left-by")
		compiled, err := a.backend.PrepareReset(&earlier, how, secret)
		return compiled, nil, err
	}
	r.adapt = func(_ *pipeline.Prepared, p *plan.Plan) (*plan.Plan, error) { return p.Limit(r.hosts), nil }
	return r
}

func (a *app) reset(c *cli.Context) error {
	r, err := a.resetRequestOf(c)
	if err != nil {
		return err
	}
	if err := a.checkResetFlags(c, r); err != nil {
		return err
	}
	description := "kinstall reset"
	if c.Bool("dry-run") {
		description = "" // a.survey locks the hosts only if it gets a description
	}
	s, err := a.survey(c, r.request, description)
	if err != nil {
		return err
	}
	defer s.close()
	if err := a.showBeforeApply(c, nil, s); err != nil {
		return err
	}
	if err := blockingError(nil, s.Delta); err != nil {
		return err
	}
	if s.Delta.Summary().Changes() == 0 && !c.Bool("json") {
		return a.print("Nothing to reset: kinstall has nothing left on these hosts.\n")
	}
	if c.Bool("dry-run") || s.Delta.Summary().Changes() == 0 {
		return nil
	}
	question, answer := "\nReset these hosts? Only 'yes' is accepted: ", "yes"
	if cluster := s.Delta.Plan.Inventory.Cluster.Name; r.whole {
		question, answer = "\nAll data of this cluster will be deleted. To continue, type the cluster's name: ", cluster
	} else if c.IsSet("left-by") && slices.ContainsFunc(r.hosts, s.Delta.Observed.HasEtcd) {
		if c.Bool("yes") && !c.IsSet("confirm") {
			return exit.Usage("make sure that the cluster no longer needs it. Then add -confirm NAME, with that cluster's name", "kinstall reset: -yes is not enough to delete an etcd member of %q, which may be its last one", cluster)
		}
		question, answer = "\nThis deletes an etcd member, which may be the cluster's last one. To continue, type that cluster's name: ", cluster
	}
	if err := a.authorize(c, s.Delta, c.Bool("yes") || c.String("confirm") != "", question, answer); err != nil {
		return err
	}
	report, err := a.executePlan(c, s)
	if err := a.reportResult(c, r.File, nil, s.Delta, report, err); err != nil || c.Bool("json") {
		return err
	}
	if err := a.print("Logs, SELinux booleans and port labels, and some other things stay on the hosts: docs/guides/uninstall.md.\n"); err != nil || c.IsSet("left-by") {
		return err
	}
	if r.whole {
		return a.print("The cluster's CAs (pki) and the lock file were kept next to the inventory.\n")
	}
	return a.print(fmt.Sprintf("Remove %s from %s, or the next apply installs it again.\n", strings.Join(r.hosts, ", "), r.File))
}

// checkResetFlags rejects an incomplete or unconfirmed command line before any host is contacted.
func (a *app) checkResetFlags(c *cli.Context, r resetRequest) error {
	name := c.String("confirm")
	switch {
	case c.IsSet("left-by") && (r.whole || c.String("left-by") == ""):
		return exit.Usage("", "kinstall reset: -left-by requires the name of a cluster, and -host")
	case !r.whole && len(r.hosts) == 0:
		return exit.Usage("", "kinstall reset: -host requires at least one host")
	case !r.whole && name != "" && name != c.String("left-by"):
		return exit.Usage("use -yes to reset hosts without confirmation", "kinstall reset: -confirm is for a whole cluster")
	case c.Bool("dry-run"):
		return nil
	case r.whole && c.Bool("yes") && name == "":
		return exit.Usage("run `kinstall backup` first: reset deletes all data of the cluster. Then add -confirm NAME, with the cluster's name", "kinstall reset: -yes is not enough for a whole cluster")
	case c.Bool("yes") || name != "":
		return nil
	}
	flag := "-yes"
	if r.whole {
		flag = "-confirm NAME, with the cluster's name,"
	}
	if c.Bool("json") {
		return exit.Usage("add "+flag, "kinstall reset: can't prompt for confirmation with -json")
	}
	if _, missing := os.Stat(r.File); missing == nil && !a.InTerminal {
		return exit.Usage("add "+flag+" to reset without a prompt, or -dry-run to preview the reset", "kinstall reset: there is no terminal for the confirmation prompt")
	}
	return nil
}

// checkReset rejects cluster and host names that do not match the inventory.
func checkReset(c *cli.Context, inv *inventory.Inventory, r resetRequest) error {
	if name := c.String("confirm"); r.whole && name != "" && name != inv.Cluster.Name {
		return exit.Usage("", "kinstall reset: the cluster of %s is called %q, not %q", inv.Path, inv.Cluster.Name, name)
	}
	for _, host := range r.hosts {
		if _, listed := inv.Host(host); !listed { // a similar name is no suggestion here, because the reset would wipe that host
			return exit.Usage("check the name. To reset a machine that was removed from the inventory, add its host block again", "kinstall reset: -host: there is no host named %q", host)
		}
	}
	return nil
}
