package main

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/saved"
	"github.com/kinstall/kinstall/provision/localfile"
)

// maxSavedPlan is the size limit of a saved plan in bytes, enough for several thousand hosts.
const maxSavedPlan = 1 << 30

// checkOut validates the -out flag. It returns an error if the file exists and is not a saved plan,
// so that no other file is overwritten.
func checkOut(c *cli.Context, path string) error {
	if path == "" {
		if c.IsSet("out") {
			return exit.Usage("", "kinstall %s: -out requires a file name", c.Command.Name)
		}
		return nil
	}
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	content, err := readSavedPlan(path)
	if err == nil && content == nil {
		return exit.Usage("choose another file name", "%s exists and is not a saved plan, so it was not overwritten", path)
	}
	return err
}

// readSavedPlan returns the file's content if it is a saved plan, and otherwise nil.
func readSavedPlan(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text := bufio.NewReader(io.LimitReader(file, maxSavedPlan))
	if head, _ := text.Peek(512); !bytes.HasPrefix(bytes.TrimLeft(head, " \t\r\n"), []byte("{")) {
		return nil, nil
	}
	content, err := io.ReadAll(text)
	if err != nil || !saved.Is(content) {
		return nil, err
	}
	return content, nil
}

// savePlan writes the plan to path.
func (a *app) savePlan(path string, r request, s *survey) error {
	salt := make([]byte, 16)
	_, _ = rand.Read(salt) // never fails
	p, err := saved.New(buildVersion(), r.File, r.Options, s.sources, s.Delta, salt)
	if err != nil {
		return err
	}
	p.Scripts, p.Document.Warnings = scriptsOf(s.Delta, ""), inventory.JSONDiagnostics(s.warnings)
	content, err := p.Encode()
	if err != nil {
		return err
	}
	if err := localfile.Replace(path, content, 0o600); err != nil {
		return fmt.Errorf("the plan was not saved: %w", err)
	}
	return nil
}

// approvedPlan is a saved plan that is about to be applied.
type approvedPlan struct {
	path string
	saved.Plan
}

// openPlan reads the saved plan in the command's first argument. It returns nil if the argument is
// not a saved plan.
func openPlan(c *cli.Context) (*approvedPlan, error) {
	path := c.Args().First()
	content, err := readSavedPlan(path)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && content == nil:
		return nil, nil // treat the file as an inventory; the inventory loader reports a missing file
	case err != nil:
		return nil, err
	}
	p, err := saved.Decode(content)
	if err != nil {
		return nil, &exit.Error{Code: exit.Failure, Advice: exit.HintOf(err), Err: fmt.Errorf("%s is a saved plan that can't be used: %w", path, err)}
	}
	if p.Options.Restores != "" && c.Command.Name == "apply" {
		return nil, exit.Usage(fmt.Sprintf("to run the restore: kinstall restore %s %s", p.Inventory, p.Options.Restores), "%s is a restore plan, which apply can't run", path)
	}
	for _, flag := range []string{"limit", "forget", "reset", "skip-unreachable", "renewals-only", "renew-now", "var-file", "accept-outage"} {
		if c.IsSet(flag) {
			return nil, exit.Usage("create a new plan with that flag", "kinstall %s: %s is a saved plan: -%s can only be set when the plan is created", c.Command.Name, path, flag)
		}
	}
	return &approvedPlan{path, p}, nil
}

// The request method returns the inventory path and the options with which the saved plan was
// created. A saved plan does not store the values of -var and -bundle. They are copied from the
// argument, which describes the current command line.
func (p *approvedPlan) request(given request) request {
	return request{Request: pipeline.Request{File: p.Inventory, Vars: given.Vars, Source: given.Source, Options: p.Options}}
}

// planCommandLine returns the command line that recreates the plan with the same options.
func (p *approvedPlan) planCommandLine() string {
	words := []string{"kinstall plan", p.Inventory, "-out", p.path}
	if len(p.Options.Limit) > 0 {
		words = append(words, "-limit", strings.Join(p.Options.Limit, ","))
	}
	if len(p.Options.Forget) > 0 {
		words = append(words, "-forget", strings.Join(p.Options.Forget, ","))
	}
	if len(p.Options.AcceptOutages) > 0 {
		words = append(words, "-accept-outage", strings.Join(p.Options.AcceptOutages, ","))
	}
	if p.Options.Reset {
		words = append(words, "-reset")
	}
	if p.Options.SkipUnreachable {
		words = append(words, "-skip-unreachable")
	}
	if p.Options.RenewNow {
		words = append(words, "-renew-now")
	}
	if p.Options.RenewalsOnly {
		words = append(words, "-renewals-only")
	}
	for _, file := range p.Options.VarFiles {
		words = append(words, "-var-file", file)
	}
	return strings.Join(words, " ")
}

// checkSavedPlan compares a saved plan with the plan that was just computed. If the saved plan is
// still valid, it prints a summary of the remaining changes. Otherwise it prints the differences
// and returns an error.
func (a *app) checkSavedPlan(c *cli.Context, approved *approvedPlan, s *survey, doc render.Document) error {
	comparison, err := approved.Compare(buildVersion(), s.sources, s.Delta)
	if err != nil {
		return err
	}
	if !comparison.Stale() {
		if c.Bool("json") {
			return nil
		}
		text := fmt.Sprintf("Applying %s, a plan of %s.\n", approved.path, approved.Inventory)
		if n := len(comparison.Done); n > 0 {
			text += fmt.Sprintf("%d of %s already applied.\n", n, isOrAre(len(approved.Changes), "change"))
		}
		return a.print(text + render.SummaryLine(doc) + "\n")
	}
	if c.Bool("json") {
		if err := a.event(staleEvent{Type: "stale", Inputs: append([]string{}, comparison.Inputs...), Moved: append([]saved.Moved{}, comparison.Moved...)}); err != nil {
			return err
		}
	} else {
		a.printNotice(differencesText(comparison))
	}
	return &exit.Error{Code: exit.Stale, Err: fmt.Errorf("%s is stale: an input or a host has changed since it was saved; nothing was changed", approved.path),
		Advice: approved.planCommandLine()}
}

// maxListedDifferences is the maximum number of differing changes that are listed.
const maxListedDifferences = 20

// differencesText lists the differences since a plan was saved.
func differencesText(comparison saved.Comparison) string {
	lines := []string{"Since the plan was made:"}
	for _, input := range comparison.Inputs {
		lines = append(lines, "  ! "+input)
	}
	for i, m := range comparison.Moved {
		if len(comparison.Inputs) > 0 {
			break // list only the changed inputs, because they cause the other differences
		}
		if i == maxListedDifferences {
			lines = append(lines, fmt.Sprintf("  (%d more)", len(comparison.Moved)-maxListedDifferences))
			break
		}
		lines = append(lines, fmt.Sprintf("  ! %s: %s %s", strings.Trim(m.Host, "()"), m.ID.Kind(), m.ID.Name()), "      planned: "+m.Planned, "      now:     "+m.Found)
	}
	for i := range lines {
		lines[i] = render.Clean(lines[i])
	}
	return strings.Join(lines, "\n")
}

// staleEvent is the last line of apply -json for a stale plan.
type staleEvent struct {
	Type   string        `json:"type"` // "stale"
	Inputs []string      `json:"inputs"`
	Moved  []saved.Moved `json:"moved"`
}
