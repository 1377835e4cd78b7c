package main

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/plan/render"
)

const introduction = `kinstall turns one inventory into a highly available Kubernetes cluster, over
SSH. It shows what it will change before it changes anything, and a second run
changes nothing.
`

const overviewExamples = `
  kinstall init lab.hcl               write an inventory to start from
  kinstall validate lab.hcl           find its problems, without any connection
  kinstall plan lab.hcl               see what would change, where and why
  kinstall apply lab.hcl              see it again, say yes, and have it done
  kinstall kubeconfig lab.hcl -out kubeconfig
  kubectl --kubeconfig kubeconfig get nodes
`

func overviewText(root *cli.App) string {
	var b strings.Builder
	b.WriteString(introduction + "\nUsage: kinstall COMMAND [flags] [FILE]\n\nCommands:\n")
	for _, c := range root.Commands {
		fmt.Fprintf(&b, "  %-11s %s\n", c.Name, c.Usage)
	}
	b.WriteString("\nExamples:" + overviewExamples)
	b.WriteString("\n`kinstall COMMAND -h` shows a command's flags and examples. Flags may stand\nbefore or after FILE, with one dash or two.\n\nExit codes:\n" + exitCodes + "\n")
	return b.String()
}

// helpText returns a command's help: description, flags and examples.
//
// The CLI library's own help is not used. It prints flags with two dashes, prints repeatable flags
// twice, and does not wrap descriptions within their column.
func helpText(c *cli.Command) string {
	var b strings.Builder
	b.WriteString("Usage: " + synopsis(c) + "\n\n")
	b.WriteString(strings.TrimSpace(c.Description) + "\n\nFlags:\n")
	const column = 26
	for _, f := range c.Flags {
		names, value, usage := describeFlag(f)
		head := strings.TrimRight("  "+names+" "+value, " ")
		lines := render.Wrap(usage, 80-column)
		if len(head)+2 > column {
			b.WriteString(head + "\n")
			head = ""
		}
		for _, line := range lines {
			fmt.Fprintf(&b, "%-*s%s\n", column, head, line)
			head = ""
		}
	}
	if c.UsageText != "" {
		b.WriteString("\nExamples:\n" + strings.Trim(c.UsageText, "\n") + "\n")
	}
	return b.String()
}

func synopsis(c *cli.Command) string {
	return strings.TrimSpace(fmt.Sprintf("kinstall %s [flags] %s", c.Name, c.ArgsUsage))
}

// describeFlag returns a flag's names, the placeholder for its value and its description. It splits
// the last two from the flag's usage string, "`VALUE` text".
func describeFlag(f cli.Flag) (names, value, text string) {
	names = "-" + f.Names()[0]
	if len(f.Names()) > 1 {
		names = "-" + f.Names()[1] + ", " + names
	}
	if documented, ok := f.(cli.DocGenerationFlag); ok {
		text = documented.GetUsage()
	}
	if rest, ok := strings.CutPrefix(text, "`"); ok {
		value, text, _ = strings.Cut(rest, "`")
	}
	return names, value, strings.TrimSpace(text)
}
