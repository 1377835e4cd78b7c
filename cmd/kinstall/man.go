package main

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
)

func (a *app) manCommand() *cli.Command {
	return &cli.Command{
		Name:  "man",
		Usage: "print the man page",
		Description: `
Print the man page, which contains the help of all commands. If you installed
kinstall from a package, run 'man kinstall' to read it.`,
		UsageText: `
  kinstall man >kinstall.1 && man ./kinstall.1`,
		Action: func(c *cli.Context) error { return a.print(manPage(c.App, buildVersion(), date)) },
	}
}

// manPage formats the help texts as roff (man(7)).
//
// The CLI library's man page is not used. It omits command descriptions, and treats value
// placeholders as part of a flag's description.
func manPage(root *cli.App, version, date string) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH KINSTALL 1 \"%s\" \"kinstall %s\"\n.nh\n.ad l\n", date, roff(version))
	b.WriteString(".SH NAME\nkinstall \\- highly available Kubernetes clusters on your own machines\n")
	b.WriteString(".SH SYNOPSIS\n.B kinstall\n\\fICOMMAND\\fR [flags] [\\fIFILE\\fR]\n")
	b.WriteString(".SH DESCRIPTION\n" + roff(introduction))
	b.WriteString(".PP\nFlags can come before or after FILE, and can start with one dash or two.\n.SH COMMANDS\n")
	for _, c := range root.Commands {
		fmt.Fprintf(&b, ".SS %s\n%s\n", roff(synopsis(c)), roff(strings.TrimSpace(c.Description)))
		for _, group := range flagGroups(c) {
			b.WriteString(".PP\n" + group.title + ":\n")
			for _, f := range group.flags {
				names, value, text := describeFlag(f)
				fmt.Fprintf(&b, ".TP\n\\fB%s\\fR \\fI%s\\fR\n%s\n", roff(names), roff(value), roff(text))
			}
		}
		b.WriteString(".PP\nExamples:\n" + preformatted(c.UsageText))
	}
	b.WriteString(".SH EXAMPLES\n" + preformatted(overviewExamples))
	b.WriteString(".SH EXIT STATUS\n" + preformatted(exit.Help))
	return b.String()
}

// preformatted formats text as a block that keeps its line breaks.
func preformatted(text string) string {
	return ".PP\n.nf\n" + roff(strings.Trim(text, "\n")) + "\n.fi\n"
}

var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`, "\n.", "\n\\&.")

// roff escapes text so that roff prints it literally.
func roff(text string) string {
	return strings.TrimPrefix(roffEscapes.Replace("\n"+text), "\n")
}
