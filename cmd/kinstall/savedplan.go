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
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/saved"
	"github.com/kinstall/kinstall/provision/localfile"
)

// maxSavedPlan bounds a saved plan in bytes: one of some thousand hosts.
const maxSavedPlan = 1 << 30

// nameFrom is what a file is called, wherever the checkout lies that it is in.
func nameFrom(dir, path string) string {
	if _, remote := inventory.ParseRemote(path); remote {
		return path
	}
	from, _ := filepath.Abs(dir)
	to, _ := filepath.Abs(path)
	if name, err := filepath.Rel(from, to); err == nil && filepath.IsLocal(name) {
		return name
	}
	return path
}

// variables are the values from the command line and the environment: a source, but
// none that may be kept.
func variables(r request, environ []string) []saved.Source {
	lines := []string{"variables"}
	for name, value := range r.vars {
		lines = append(lines, fmt.Sprintf("%q = %q", name, value))
	}
	for _, entry := range environ {
		if strings.HasPrefix(entry, inventory.EnvironmentPrefix) {
			lines = append(lines, fmt.Sprintf("%q", entry))
		}
	}
	slices.Sort(lines[1:])
	return []saved.Source{{Name: "what -var or the environment says of variables", Content: []byte(strings.Join(lines, "\n"))}}
}

// sourcesOf are what a plan is compiled from besides the files of its inventory:
// files of the operator's machine that it names, and the authorities.
func sourcesOf(inv *inventory.Inventory, authorities plan.Authorities, files map[string][]byte) []saved.Source {
	var sources []saved.Source
	for path, content := range files {
		sources = append(sources, saved.Source{Name: nameFrom(filepath.Dir(inv.Path), path), Content: content})
	}
	for _, name := range plan.AuthorityNames() {
		content := slices.Concat(authorities.Certificate(name), authorities.Chain(name), []byte(authorities.SHA256(name, resource.PartPublicKey)))
		sources = append(sources, saved.Source{Name: "authority " + name, Content: content})
	}
	return sources
}

// checkOut refuses to write a plan over anything but a plan.
func checkOut(c *cli.Context, path string) error {
	if path == "" {
		if c.IsSet("out") {
			return usageError("", "kinstall %s: -out names no file", c.Command.Name)
		}
		return nil
	}
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	content, err := readSavedPlan(path)
	if err == nil && content == nil {
		return usageError("name another file", "%s is there and is no saved plan; it was left as it is", path)
	}
	return err
}

// readSavedPlan reads a file if it is a saved plan; nil if it is something else.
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

// savePlan writes what was planned.
func (a *app) savePlan(path string, r request, s *survey) error {
	salt := make([]byte, 16)
	_, _ = rand.Read(salt) // which never fails
	p, err := saved.New(buildVersion(), r.file, r.Options, s.sources, s.delta, salt)
	if err != nil {
		return err
	}
	p.Scripts = scriptsOf(s.delta, "")
	content, err := p.Encode()
	if err != nil {
		return err
	}
	if err := localfile.Replace(path, content, 0o600); err != nil {
		return fmt.Errorf("the plan was not saved: %w", err)
	}
	return nil
}

// approvedPlan is a saved plan that is to be carried out.
type approvedPlan struct {
	path string
	saved.Plan
}

// openPlan reads the plan that a command names, nil if it names something else.
func openPlan(c *cli.Context) (*approvedPlan, error) {
	path := c.Args().First()
	content, err := readSavedPlan(path)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && content == nil:
		return nil, nil // whoever reads it as an inventory says what is wrong with it
	case err != nil:
		return nil, err
	}
	p, err := saved.Decode(content)
	if err != nil {
		return nil, &exitError{code: exitFailure, hint: hintOf(err), err: fmt.Errorf("%s is a saved plan that can't be used: %w", path, err)}
	}
	if p.Options.Restores != "" && c.Command.Name == "apply" {
		return nil, usageError(fmt.Sprintf("to carry it out: kinstall restore %s %s", p.Inventory, p.Options.Restores), "%s is the plan of a restoration", path)
	}
	for _, flag := range []string{"limit", "forget", "reset", "skip-unreachable", "var-file"} {
		if c.IsSet(flag) {
			return nil, usageError("plan again with it", "kinstall %s: %s is a saved plan: -%s was settled when it was made", c.Command.Name, path, flag)
		}
	}
	return &approvedPlan{path, p}, nil
}

// request is what the plan was made for. Values of variables and bundles are not kept in it.
func (p *approvedPlan) request(given request) request {
	return request{file: p.Inventory, vars: given.vars, source: given.source, Options: p.Options}
}

// again is the command line that makes the plan anew, for the same hosts.
func (p *approvedPlan) again() string {
	words := []string{"kinstall plan", p.Inventory, "-out", p.path}
	if len(p.Options.Limit) > 0 {
		words = append(words, "-limit", strings.Join(p.Options.Limit, ","))
	}
	if len(p.Options.Forget) > 0 {
		words = append(words, "-forget", strings.Join(p.Options.Forget, ","))
	}
	if p.Options.Reset {
		words = append(words, "-reset")
	}
	if p.Options.SkipUnreachable {
		words = append(words, "-skip-unreachable")
	}
	for _, file := range p.Options.VarFiles {
		words = append(words, "-var-file", file)
	}
	return strings.Join(words, " ")
}

// stillHolds says what is left of a plan to do. If something moved since it was
// made, it says what, and that is the error.
func (a *app) stillHolds(c *cli.Context, approved *approvedPlan, s *survey, doc render.Document) error {
	comparison, err := approved.Compare(buildVersion(), s.sources, s.delta)
	if err != nil {
		return err
	}
	if !comparison.Stale() {
		if c.Bool("json") {
			return nil
		}
		text := fmt.Sprintf("Applying %s, a plan of %s.\n", approved.path, approved.Inventory)
		if n := len(comparison.Done); n > 0 {
			text += fmt.Sprintf("%d of %s as wanted by now.\n", n, isOrAre(len(approved.Changes), "change"))
		}
		return a.print(text + render.SummaryLine(doc) + "\n")
	}
	if c.Bool("json") {
		if err := a.event(staleEvent{Type: "stale", Inputs: append([]string{}, comparison.Inputs...), Moved: append([]saved.Moved{}, comparison.Moved...)}); err != nil {
			return err
		}
	} else {
		a.say(movedText(comparison))
	}
	return &exitError{code: exitStale, err: fmt.Errorf("%s is stale: it was made for another state of things; nothing was changed", approved.path),
		hint: approved.again()}
}

// shownMoved is how many changes that moved are named.
const shownMoved = 20

// movedText names what moved since a plan was made.
func movedText(comparison saved.Comparison) string {
	lines := []string{"Since the plan was made:"}
	for _, input := range comparison.Inputs {
		lines = append(lines, "  ! "+input)
	}
	for i, m := range comparison.Moved {
		if len(comparison.Inputs) > 0 {
			break // they follow from that
		}
		if i == shownMoved {
			lines = append(lines, fmt.Sprintf("  (%d more)", len(comparison.Moved)-shownMoved))
			break
		}
		lines = append(lines, fmt.Sprintf("  ! %s: %s %s", strings.Trim(m.Host, "()"), m.ID.Kind(), m.ID.Name()), "      planned: "+m.Planned, "      now:     "+m.Found)
	}
	for i := range lines {
		lines[i] = render.Clean(lines[i])
	}
	return strings.Join(lines, "\n")
}

// staleEvent is the last line of apply -json for a plan that no longer holds.
type staleEvent struct {
	Type   string        `json:"type"` // "stale"
	Inputs []string      `json:"inputs"`
	Moved  []saved.Moved `json:"moved"`
}
