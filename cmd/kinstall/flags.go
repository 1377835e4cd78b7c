package main

import (
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
)

// maxParallelism is the maximum value of -parallelism. A higher value would not help, because far
// fewer parallel connections already saturate the workstation's network.
const maxParallelism = 1024

// The constant "shared" is the category of the flags that many commands have in common. The help
// lists them below the command's own flags.
const shared = "Shared flags"

// inventoryFlags returns the flags that set an inventory's variables and artifact source.
func inventoryFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "var", Category: shared, KeepSpace: true, Usage: "`NAME=VALUE` set a variable; can be repeated"},
		&cli.StringSliceFlag{Name: "var-file", Category: shared, KeepSpace: true, Usage: "`FILE` read variables from a file; can be repeated, and later files take precedence"},
		&cli.StringSliceFlag{Name: "bundle", Category: shared, KeepSpace: true, Usage: "`PATH` use the files of this bundle instead of downloading them; can be repeated, oldest bundle first (docs/guides/air-gapped.md)"},
	}
}

// secretFlags returns the flags that supply the passphrase of the CA keys.
func secretFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "passphrase-file", Category: shared, Usage: "`FILE` read the passphrase of the keys in pki/ from the first line of this file instead of prompting"},
		&cli.StringFlag{Name: "passphrase-env", Category: shared, Usage: "`NAME` read the passphrase of the keys in pki/ from this environment variable instead of prompting"},
	}
}

// hostFlags returns the flags that select hosts, and the connection flags.
func hostFlags() []cli.Flag {
	return append([]cli.Flag{
		&cli.StringSliceFlag{Name: "limit", Usage: "`HOST,…` limit the plan to these hosts"},
		&cli.StringSliceFlag{Name: "forget", Usage: "`HOST,…` treat these hosts as permanently lost, and do not connect to them; remove them from the inventory first (docs/guides/hosts.md)"},
		&cli.BoolFlag{Name: "reset", Usage: "reset the hosts that were removed from the inventory, and delete their data (docs/guides/uninstall.md)"},
		&cli.BoolFlag{Name: "renewals-only", Usage: "renew the certificates that are due, and apply no other change (docs/guides/certificates.md)"},
		&cli.BoolFlag{Name: "renew-now", Usage: "like -renewals-only, but also renew the certificates that are not due"},
		acceptOutageFlag(),
	}, connectionFlags()...)
}

func acceptOutageFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "accept-outage", Usage: "`NAME,…` do not protect these workloads or Services, such as Deployment/shop/web (docs/guides/maintenance.md)", Action: func(c *cli.Context, names []string) error {
		for _, name := range list(names) {
			if !inventory.IsWorkloadName(name) {
				return exit.Usage("for example: -accept-outage Deployment/shop/web", "kinstall %s: -accept-outage: %q is not KIND/NAMESPACE/NAME", c.Command.Name, name)
			}
		}
		return nil
	}}
}

// connectionFlags returns the flags that control connections to hosts.
func connectionFlags() []cli.Flag {
	return append([]cli.Flag{
		parallelismFlag(), observeTimeoutFlag(),
		&cli.BoolFlag{Name: "skip-unreachable", Usage: "continue without unreachable hosts if that is safe for the quorum and the other hosts; the plan lists the postponed changes"},
		trustFlag(),
	}, becomeFlags()...)
}

func trustFlag() cli.Flag {
	return &cli.BoolFlag{Name: "trust-on-first-use", Category: shared, Usage: "accept the SSH key of a host that is not in known_hosts, and add the key to that file"}
}

func stepTimeoutFlag() cli.Flag {
	return &cli.DurationFlag{Name: "step-timeout", Usage: "`DURATION` fail a step that runs longer than this on its host (default 10m0s, or 30m0s for uploads and package downloads)", Action: notNegative("step-timeout")}
}

func parallelismFlag() cli.Flag {
	return &cli.IntFlag{Name: "parallelism", Category: shared, Usage: "`N` maximum number of hosts to work on in parallel (default 32)", Action: func(c *cli.Context, n int) error {
		if n < 1 || n > maxParallelism {
			return exit.Usage("", "kinstall %s: -parallelism %d is not between 1 and %d", c.Command.Name, n, maxParallelism)
		}
		return nil
	}}
}

func observeTimeoutFlag() cli.Flag {
	return &cli.DurationFlag{Name: "observe-timeout", Category: shared, Usage: "`DURATION` treat a host as unreachable if inspecting it takes longer than this (default 2m0s)", Action: notNegative("observe-timeout")}
}

// notNegative returns a validator that rejects a negative duration.
func notNegative(name string) func(*cli.Context, time.Duration) error {
	return func(c *cli.Context, d time.Duration) error {
		if d < 0 {
			return exit.Usage("", "kinstall %s: -%s %s is negative", c.Command.Name, name, d)
		}
		return nil
	}
}

// outputFlags returns the flags that control how a plan is printed.
func outputFlags() []cli.Flag {
	return []cli.Flag{
		noColorFlag(),
		&cli.BoolFlag{Name: "show-addresses", Category: shared, Usage: "also print each host's pod subnet, bridge and routes"},
		&cli.BoolFlag{Name: "verbose", Category: shared, Usage: "show all details: new files, long diffs, changes that repeat on several hosts, and full digests"},
		noPagerFlag(),
	}
}

func noColorFlag() cli.Flag {
	return &cli.BoolFlag{Name: "no-color", Category: shared, Usage: "disable color; it is also disabled if NO_COLOR is set or the output is not a terminal"}
}

func noPagerFlag() cli.Flag {
	return &cli.BoolFlag{Name: "no-pager", Category: shared, Usage: "do not send the output through $PAGER or less"}
}

// formatFlag returns the flag that selects a plan's output format.
func formatFlag() cli.Flag {
	return &cli.StringFlag{Name: "format", Usage: "`FORMAT` output format: " + strings.Join(render.FormatNames(), ", ") + " (default text)"}
}

func joined(sets ...[]cli.Flag) []cli.Flag { return slices.Concat(sets...) }
