package main

import (
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/plan/render"
)

// maxParallelism is the limit for -parallelism. It exceeds what one machine's network can use.
const maxParallelism = 1024

// inventoryFlags returns the flags that set an inventory's variables and artifact source.
func inventoryFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "var", KeepSpace: true, Usage: "`NAME=VALUE` set a variable; may be repeated"},
		&cli.StringSliceFlag{Name: "var-file", KeepSpace: true, Usage: "`FILE` read variables from a file; may be repeated, the last one wins"},
		&cli.StringSliceFlag{Name: "bundle", KeepSpace: true, Usage: "`PATH` download nothing, take it from this bundle; may be repeated, oldest first (docs/guides/air-gapped.md)"},
	}
}

// secretFlags returns the flags that supply the passphrase of the CA keys.
func secretFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "passphrase-file", Usage: "`FILE` read the passphrase of the keys in pki from its first line, instead of asking"},
		&cli.StringFlag{Name: "passphrase-env", Usage: "`NAME` read it from this variable of the environment, instead of asking"},
	}
}

// hostFlags returns the flags that select hosts, and the connection flags.
func hostFlags() []cli.Flag {
	return append([]cli.Flag{
		&cli.StringSliceFlag{Name: "limit", Usage: "`HOST,…` only these hosts"},
		&cli.StringSliceFlag{Name: "forget", Usage: "`HOST,…` these hosts, which left the inventory, are gone for good: do not ask them (docs/guides/hosts.md)"},
		&cli.BoolFlag{Name: "reset", Usage: "give hosts that left the inventory back as they were, without their data (docs/guides/uninstall.md)"},
	}, connectionFlags()...)
}

// connectionFlags returns the flags that control connections to hosts.
func connectionFlags() []cli.Flag {
	return append([]cli.Flag{
		parallelismFlag(), observeTimeoutFlag(),
		&cli.BoolFlag{Name: "skip-unreachable", Usage: "go on without hosts that can't be reached, as far as a quorum and the others' safety allow; the plan says what is left for later"},
		&cli.BoolFlag{Name: "trust-on-first-use", Usage: "accept the key of a host that is not in known_hosts yet, and write it down there"},
	}, becomeFlags()...)
}

func parallelismFlag() cli.Flag {
	return &cli.IntFlag{Name: "parallelism", Usage: "`N` work on at most so many hosts at a time (default 32)", Action: func(c *cli.Context, n int) error {
		if n < 1 || n > maxParallelism {
			return usageError("", "kinstall %s: -parallelism %d is not between 1 and %d", c.Command.Name, n, maxParallelism)
		}
		return nil
	}}
}

func observeTimeoutFlag() cli.Flag {
	return &cli.DurationFlag{Name: "observe-timeout", Usage: "`DURATION` a host that has not answered all questions by then counts as unreachable (default 2m0s)", Action: notNegative("observe-timeout")}
}

// notNegative returns a validator that rejects a negative duration.
func notNegative(name string) func(*cli.Context, time.Duration) error {
	return func(c *cli.Context, d time.Duration) error {
		if d < 0 {
			return usageError("", "kinstall %s: -%s %s is negative", c.Command.Name, name, d)
		}
		return nil
	}
}

// outputFlags returns the flags that control how a plan is printed.
func outputFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "no-color", Usage: "no color, as with NO_COLOR set or without a terminal"},
		&cli.BoolFlag{Name: "show-addresses", Usage: "print the address plan too: each host's pod subnet, bridge, routes"},
		&cli.BoolFlag{Name: "verbose", Usage: "show everything: new files, long diffs, what is the same on several hosts, digests in full"},
		&cli.BoolFlag{Name: "no-pager", Usage: "print to the terminal, not through $PAGER or less"},
	}
}

// formatFlag returns the flag that selects a plan's output format.
func formatFlag() cli.Flag {
	return &cli.StringFlag{Name: "format", Usage: "`FORM` print the plan as " + strings.Join(render.FormatNames(), ", ") + " (default text)"}
}

func joined(sets ...[]cli.Flag) []cli.Flag { return slices.Concat(sets...) }
