// Command lab boots real Debian machines for an inventory on one Linux host. See package
// github.com/kinstall/kinstall/e2e/lab.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/e2e/lab"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := newApp().RunContext(ctx, os.Args); err != nil {
		fmt.Fprintln(os.Stderr, "lab:", err)
		os.Exit(exitCode(err))
	}
}

// exitCode follows shell conventions: 127 for a missing command, 130 for an interrupt, otherwise 1.
func exitCode(err error) int {
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return 127
	case errors.Is(err, context.Canceled):
		return 130
	}
	return 1
}

func newApp() *cli.App {
	return &cli.App{
		Name:      "lab",
		Usage:     "run test machines for an inventory on this Linux host",
		UsageText: "lab [-name NAME] COMMAND [ARGUMENTS]",
		Description: `lab boots a Debian machine for each host of an inventory, with the host's
address. Each machine has its own systemd, sshd, hostname and network namespace.
The lab's network is isolated from all other networks. lab requires root. On a
Debian host, it installs its own dependencies.

   lab up inventories/lab.hcl      boot or update the machines
   lab exec -- kinstall apply inventories/lab.hcl
   lab ssh shaolin systemctl --failed
   lab cut wudang                  disconnect it; "lab heal wudang" reconnects it
   lab fault hung-disk wudang      stage a fault; "lab heal wudang" ends it
   lab stop emei                   power it off; "lab start emei" boots it
   lab down                        remove the lab

To run several labs at once, give each a different -name.`,
		HideVersion:     true,
		HideHelpCommand: true,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Value: "kinstall", EnvVars: []string{"KINSTALL_LAB"}, Usage: "`NAME` of the lab"},
		},
		Commands: []*cli.Command{
			componentsCommand(), upCommand(), downCommand(), statusCommand(),
			execCommand(), sshCommand(), kubectlCommand(),
			machineCommand("cut", "disconnect a machine from the network", "The machine's eth0 loses its carrier. The machine stays disconnected, even\nafter a reboot, until you run lab heal or lab up.", (*lab.Lab).Cut),
			faultCommand(),
			machineCommand("heal", "end a machine's fault, and reconnect it to the network", "", (*lab.Lab).Heal),
			machineCommand("stop", "power off a machine", "Disconnects the machine, and kills all its processes. The disk is kept.", (*lab.Lab).Stop),
			machineCommand("start", "boot a stopped machine", "The machine boots from its existing disk. Waits until sshd responds.", (*lab.Lab).Start),
			machineCommand("reboot", "reboot a machine cleanly", "Waits until sshd responds.", (*lab.Lab).Reboot),
		},
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return fmt.Errorf("no command %q; lab -h lists them", c.Args().First())
			}
			return cli.ShowAppHelp(c)
		},
		// Disable the CLI library's error output, because main prints the error.
		ExitErrHandler: func(*cli.Context, error) {},
		OnUsageError:   func(_ *cli.Context, err error, _ bool) error { return err },
	}
}

// open returns the lab that -name selects. It reports progress on standard error.
func open(c *cli.Context) (*lab.Lab, error) {
	l, err := lab.Open(c.String("name"))
	if err != nil {
		return nil, err
	}
	l.Progress = c.App.ErrWriter
	return l, nil
}

// machineCommand returns a command that runs one action on one machine.
func machineCommand(name, usage, description string, do func(*lab.Lab, context.Context, string) error) *cli.Command {
	return &cli.Command{
		Name: name, Usage: usage, Description: description, ArgsUsage: "HOST",
		UsageText: fmt.Sprintf("lab %s HOST\n\n   lab %s shaolin", name, name),
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return fmt.Errorf("%s: want one HOST, got %d arguments", name, c.NArg())
			}
			l, err := open(c)
			if err != nil {
				return err
			}
			return do(l, c.Context, c.Args().First())
		},
	}
}
