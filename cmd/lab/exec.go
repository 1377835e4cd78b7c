package main

import (
	"errors"
	"fmt"
	"os/exec"
	"syscall"

	"github.com/urfave/cli/v2"
)

func execCommand() *cli.Command {
	return &cli.Command{
		Name: "exec", Usage: "run a local command with access to the lab's network", ArgsUsage: "-- CMD [ARGUMENTS]",
		UsageText: "lab exec -- CMD [ARGUMENTS]\n\n   lab exec -- kinstall plan inventories/lab.hcl\n   lab exec -- bash",
		Description: `The command uses this terminal, and lab exits with the command's exit code.
These environment variables set inventory variables:

   KINSTALL_VAR_lab      directory with id_ed25519, known_hosts and ssh_config
   KINSTALL_VAR_mirror   directory of the component mirror`,
		Action: func(c *cli.Context) error {
			if !c.Args().Present() {
				return errors.New("exec: no command given")
			}
			l, err := open(c)
			if err != nil {
				return err
			}
			return replaceProcess(l.Exec(c.Context, c.Args().Slice()...))
		},
	}
}

func sshCommand() *cli.Command {
	return &cli.Command{
		Name: "ssh", Usage: "open an SSH session on a machine", ArgsUsage: "[USER@]HOST [CMD]",
		UsageText: "lab ssh [USER@]HOST [CMD]\n\n   lab ssh shaolin\n   lab ssh shaolin journalctl -u kubelet -n 20\n   lab ssh operator@shaolin sudo id",
		Description: `USER is root or "operator", a user with sudo rights. The machine's host key is
verified. lab exits with the command's exit code.`,
		Action: func(c *cli.Context) error {
			if !c.Args().Present() {
				return errors.New("ssh: no HOST given")
			}
			l, err := open(c)
			if err != nil {
				return err
			}
			return replaceProcess(l.SSH(c.Context, c.Args().First(), c.Args().Tail()...))
		},
	}
}

// replaceProcess replaces this process with cmd, using execve(2). The command then owns the
// terminal, receives the signals and determines the exit code.
func replaceProcess(cmd *exec.Cmd) error {
	if cmd.Err != nil {
		return cmd.Err
	}
	if err := syscall.Exec(cmd.Path, cmd.Args, cmd.Environ()); err != nil {
		return fmt.Errorf("run %s: %w", cmd.Path, err)
	}
	return nil
}
