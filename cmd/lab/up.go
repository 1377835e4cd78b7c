package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/kinstall/kinstall/e2e/lab"
)

func upCommand() *cli.Command {
	return &cli.Command{
		Name: "up", Usage: "boot a machine for each host of an inventory", ArgsUsage: "INVENTORY",
		UsageText: "lab up [-release [HOST=]RELEASE]… INVENTORY\n\n   lab up inventories/lab.hcl\n   lab -name trial up trial.hcl\n   lab up -release trixie inventories/lab.hcl\n   lab up -release huashan=trixie inventories/lab.hcl",
		Description: `Makes the lab match the inventory, and waits until every sshd responds. Running
machines are not restarted. Stopped machines boot, disconnected machines are
reconnected, and new machines boot with a fresh disk. Machines that are no
longer in the inventory are removed. The command does not change a lab that
belongs to another checkout, because that lab runs the other checkout's cluster.

New machines run Debian 12. -release selects another release for all machines or
for one. A machine that runs a different release is replaced, and loses its
disk. Two releases are Debian systems that imitate another distribution:

   rhel9-like    Rocky Linux 9: dnf, rpm, firewalld and RHEL's paths
   ubuntu-like   Ubuntu 26.04: ufw, and the Rust versions of coreutils and sudo

These releases are virtual machines, which run Debian 13 with its own kernel:

   trixie-vm           amd64, with AppArmor
   trixie-vm-selinux   amd64, with SELinux enforcing
   trixie-vm-newcomer  amd64, a contributor's computer for make test-newcomer
   trixie-vm-arm64     arm64

The first run builds the release's root file system from Debian packages, which
takes one to two minutes. The result is kept in your cache directory.`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "debian-mirror", EnvVars: []string{"KINSTALL_DEBIAN_MIRROR"}, Usage: "`URL` of the Debian mirror for the root file system (default: debootstrap's mirror)"},
			&cli.BoolFlag{Name: "components", Usage: "also do the work of \"lab components\", at the same time"},
			&cli.StringSliceFlag{Name: "release", Usage: "`RELEASE` for all machines, or HOST=RELEASE for one machine: bookworm, trixie, or a release listed above"},
		},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return fmt.Errorf("up: want one INVENTORY, got %d arguments", c.NArg())
			}
			l, err := open(c)
			if err != nil {
				return err
			}
			l.DebianMirror = c.String("debian-mirror")
			machines, err := machines(l, c.Args().First())
			if err != nil {
				return err
			}
			if err := setReleases(machines, c.StringSlice("release")); err != nil {
				return err
			}
			if l.For, err = lab.OwnerOf(c.Args().First()); err != nil {
				return err
			}
			group, ctx := errgroup.WithContext(c.Context)
			group.Go(func() error { return l.Up(ctx, machines) })
			if c.Bool("components") {
				group.Go(func() error {
					_, err := newBuilder(c).Build(ctx)
					return err
				})
			}
			return group.Wait()
		},
	}
}

// setReleases assigns the -release values to machines. A plain RELEASE applies to all machines, and
// HOST=RELEASE overrides it for one machine.
func setReleases(machines []lab.Machine, values []string) error {
	one := map[string]string{}
	for _, word := range values {
		host, release, ok := strings.Cut(word, "=")
		if !ok {
			host, release = "", word
		} else if !slices.ContainsFunc(machines, func(m lab.Machine) bool { return m.Name == host }) {
			return fmt.Errorf("up: -release %s: the inventory has no host %q", word, host)
		}
		one[host] = release
	}
	for i, m := range machines {
		machines[i].Release = cmp.Or(one[m.Name], one[""])
	}
	return nil
}

func downCommand() *cli.Command {
	return &cli.Command{
		Name: "down", Usage: "remove the lab's machines, disks and network",
		UsageText: "lab down\n\n   lab -name trial down",
		Description: `The root file system and the component mirror stay in your cache directory, so
the next "lab up" is fast.`,
		Action: func(c *cli.Context) error {
			if c.NArg() != 0 {
				return errors.New("down: takes no arguments")
			}
			l, err := open(c)
			if err != nil {
				return err
			}
			if holder, err := l.Holder(); err == nil && holder.Inventory != "" {
				fmt.Fprintf(c.App.ErrWriter, "removing lab %s, up for %s\n", l.Name(), holder.Inventory)
			}
			return l.Down(c.Context)
		},
	}
}
