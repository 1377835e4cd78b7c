package main

import (
	"embed"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/saved"
)

// completionFlag is the CLI library's flag that a shell appends to request completions.
const completionFlag = "--generate-bash-completion"

//go:embed completion.bash completion.zsh completion.fish
var completionScripts embed.FS

func (a *app) completionCommand() *cli.Command {
	return &cli.Command{
		Name: "completion", ArgsUsage: "[bash|zsh|fish]",
		Usage: "print a shell completion script",
		Description: `
Print a completion script for bash (the default), zsh or fish. It completes
commands, flags, file names and the steps of saved plans.

To enable completion permanently, add the matching example below to ~/.bashrc,
~/.zshrc (after compinit) or ~/.config/fish/config.fish. The kinstall packages
already include the scripts.`,
		UsageText: `
  source <(kinstall completion)
  source <(kinstall completion zsh)
  kinstall completion fish | source
  kinstall explain lab.plan emei/<Tab>`,
		BashComplete: func(*cli.Context) { fmt.Fprintln(a.Out, "bash\nzsh\nfish") },
		Action: func(c *cli.Context) error {
			shell := "bash"
			if c.NArg() > 0 {
				shell = c.Args().First()
			}
			script, err := completionScripts.ReadFile("completion." + shell)
			if err != nil || c.NArg() > 1 {
				return exit.Usage("name one of bash, zsh and fish", "kinstall completion: no script for %s", strings.Join(c.Args().Slice(), " "))
			}
			return a.print(string(script))
		},
	}
}

// completeSteps prints the step names of a saved plan, for shell completion. The plan is the
// command's first argument. If that argument is an inventory, completeSteps prints nothing, because
// connecting to the hosts to compute a plan would be too slow.
func (a *app) completeSteps(c *cli.Context) {
	if c.NArg() == 0 {
		cli.DefaultCompleteWithFlags(c.Command)(c)
		return
	}
	content, err := readSavedPlan(c.Args().First())
	if err != nil || content == nil {
		return
	}
	p, err := saved.Decode(content)
	if err != nil {
		return
	}
	for _, name := range spokenSteps(&p.Document) {
		fmt.Fprintln(a.Out, render.Clean(name))
	}
}
