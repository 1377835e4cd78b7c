package render

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Explanation describes one step in full.
type Explanation struct {
	FormatVersion string      `json:"format_version"` // the same as in the plan document
	Step          plan.StepID `json:"step"`
	// Change is the step's change. For a health check, the action is "wait", and the Gate field
	// describes the condition.
	Change Change `json:"change"`
	Gate   string `json:"gate,omitempty"`
	// Blocks lists the inventory blocks that the step comes from.
	Blocks []Block `json:"blocks"`
	// WaitedForBy lists the steps that wait for this step.
	WaitedForBy []plan.StepID `json:"waited_for_by"`
	Turn        *Turn         `json:"turn,omitempty"`
	// Header is the common beginning of all scripts.
	Header string `json:"header,omitempty"`
	Scripts
}

// Block is an inventory block and its position as FILE:LINE. The position is absent if the
// inventory omits the block.
type Block struct {
	Name  string `json:"name"`
	Place string `json:"place,omitempty"`
}

// Turn is the part of a rolling update in which a step runs.
type Turn struct {
	Member plan.StepID `json:"member"` // the service instance that is updated
	Title  string      `json:"title"`  // the title of the rolling update
	Number int         `json:"number"` // position in the rolling update, starting at 1
	Of     int         `json:"of"`
	Checks []string    `json:"checks"` // the health checks that must pass before the next member is updated
	Kept   []string    `json:"kept"`   // the files that are rolled back if a check fails
}

// Steps returns the IDs of all changes and health checks, in the order in which the plan prints
// them.
func (doc *Document) Steps() []plan.StepID {
	var all []plan.StepID
	for _, s := range doc.sections() {
		for _, e := range s.entries {
			all = append(all, plan.NewStepID(e.Host, e.ID))
		}
	}
	return all
}

// Explain collects the document's information about a step. ok is false if there is no such step.
// The caller adds the scripts.
func Explain(doc *Document, id plan.StepID) (e Explanation, ok bool) {
	e = Explanation{FormatVersion: doc.FormatVersion, Step: id, Blocks: []Block{}, WaitedForBy: []plan.StepID{}, Scripts: Scripts{Scripts: []Script{}}}
	for _, s := range doc.sections() {
		for _, other := range s.entries {
			name := plan.NewStepID(other.Host, other.ID)
			if slices.Contains(other.After, id) {
				e.WaitedForBy = append(e.WaitedForBy, name)
			}
			if name != id {
				continue
			}
			if e.Change, ok = other.Change, true; other.gate != nil {
				e.Gate = other.gate.Text
			}
		}
	}
	if !ok {
		return e, false
	}
	if block := e.Change.Block; block != "" {
		e.Blocks = append(e.Blocks, Block{block, doc.Blocks[block]})
	}
	if h := doc.host(e.Change.Host); h.Place != "" {
		e.Blocks = append(e.Blocks, Block{inventory.HostBlock(h.Name), h.Place})
	}
	e.Turn = doc.turnOf(id)
	return e, true
}

func (doc *Document) turnOf(id plan.StepID) *Turn {
	for _, r := range doc.Rollouts {
		for i, m := range r.Members {
			if member := plan.NewStepID(m.Host, m.ID); member == id || slices.Contains(m.Parts, id) {
				return &Turn{Member: member, Title: r.Title, Number: i + 1, Of: len(r.Members), Checks: r.Checks, Kept: append([]string{}, m.Kept...)}
			}
		}
	}
	return nil
}

// ExplanationText prints an explanation as text. The change is always printed in full. The common
// script header is printed only if o.Verbose is set.
func ExplanationText(w io.Writer, doc Document, e Explanation, o Options) error {
	header := o.Verbose
	o.Verbose = true
	t := &text{options: o, doc: &doc, first: map[string]string{}, column: 30}
	t.line(span{bold, "# " + doc.title(e.Change.Host)})
	shown := entry{Change: e.Change}
	if e.Gate != "" {
		shown.gate = &Gate{Text: e.Gate}
	}
	t.entry(shown)
	t.line()
	t.list("why it is in the plan", e.origins())
	t.list("waits for", doc.waitsOf(e.Change))
	t.list("required by", called(e.WaitedForBy))
	t.list("health checks", e.healthChecks())
	t.list("rollback", e.rollback())
	t.scripts(e, header)
	_, err := w.Write(t.out.Bytes())
	return err
}

// waitsOf lists a change's dependencies, each with its reason.
func (doc *Document) waitsOf(c Change) []string {
	var lines []string
	for _, id := range c.After {
		lines = append(lines, calledOne(id)+": "+cmp.Or(doc.Rules[c.AfterRules[id]], plan.Prerequisite))
	}
	if wait, ok := doc.memberWaits()[plan.NewStepID(c.Host, c.ID)]; ok {
		lines = append(lines, calledOne(wait.member)+": "+wait.reason)
	}
	return lines
}

// The method list prints a heading and its lines.
func (t *text) list(title string, lines []string) {
	t.line(span{bold, "# " + title})
	if len(lines) == 0 {
		lines = []string{"nothing"}
	}
	for _, l := range lines {
		t.hanging(plain, "  ", "    ", l)
	}
	t.line()
}

// The method origins lists the inventory blocks that a step comes from, and the steps that need it.
func (e *Explanation) origins() []string {
	var lines []string
	for _, b := range e.Blocks {
		if b.Place == "" {
			lines = append(lines, fmt.Sprintf("%s: the inventory omits this block, so the defaults apply", b.Name))
		} else {
			lines = append(lines, fmt.Sprintf("%s: %s", b.Place, b.Name))
		}
	}
	switch {
	case e.Gate != "":
		return append(lines, "later steps wait until this check passes")
	case e.Change.Action == resource.Delete:
		lines = append(lines, "the inventory no longer needs it")
	case e.Change.Block == "" && len(e.Change.ReadBy)+len(e.WaitedForBy) == 0:
		lines = append(lines, "other changes in the plan cause it")
	}
	for _, reader := range called(e.Change.ReadBy) {
		lines = append(lines, reader+" reads it at startup")
	}
	if n := len(e.WaitedForBy); n > 0 && len(e.Change.ReadBy) == 0 && e.Change.Action != resource.Delete {
		needs := calledOne(e.WaitedForBy[0]) + " needs it"
		if n > 1 {
			needs += fmt.Sprintf(", and %d more", n-1)
		}
		lines = append(lines, needs)
	}
	if e.Change.Action == resource.Create && len(e.Change.Reasons) == 0 {
		lines = append(lines, "it does not exist yet")
	}
	return lines
}

func (e *Explanation) healthChecks() []string {
	lines := slices.Clone(e.Change.Checks)
	switch {
	case e.Turn != nil:
		if e.Turn.Member != e.Step {
			lines = append([]string{"the checks of " + calledOne(e.Turn.Member) + ":"}, e.Turn.Checks...)
		}
		lines = append(lines, fmt.Sprintf("%s: member %d of %d; the next member is updated after these checks pass", e.Turn.Title, e.Turn.Number, e.Turn.Of))
	case len(lines) > 0:
	case e.Gate != "":
		lines = append(lines, "this step is a check: "+e.Gate)
	case len(e.Change.ReadBy) > 0:
		lines = append(lines, "the checks of the services that read it")
	default:
		lines = append(lines, "none: the step fails only if its script fails")
	}
	return lines
}

func (e *Explanation) rollback() []string {
	var lines []string
	if e.Turn != nil && len(e.Turn.Kept) > 0 {
		lines = append(lines, fmt.Sprintf("if %s fails its checks, it is restarted with the previous versions of these files: %s", calledOne(e.Turn.Member), strings.Join(e.Turn.Kept, ", ")))
	}
	if e.Change.RevertsItself {
		lines = append(lines, "a timer on the host rolls it back unless kinstall can reconnect (docs/concepts/automatic-rollback.md)")
	}
	if len(lines) == 0 {
		lines = append(lines, "none: completed steps are kept, and the next apply resumes after them")
	}
	return lines
}

func (t *text) scripts(e Explanation, header bool) {
	t.line(span{bold, "# run on the host, as root"})
	for i, s := range e.Scripts.Scripts {
		if i > 0 {
			t.line()
		}
		if header {
			t.verbatim(e.Header)
		}
		t.verbatim(s.Text)
		if s.Input != "" {
			t.line(span{dim, "  standard input:"})
			t.verbatim(s.Input)
		}
	}
	if e.Open != "" {
		t.hanging(plain, "  ", "  ", e.Open)
	}
}

func (t *text) verbatim(s string) {
	for _, line := range strings.Split(strings.TrimSuffix(s, "\n"), "\n") {
		t.line(span{plain, "    " + Clean(line)})
	}
}

func called(ids []plan.StepID) []string {
	var all []string
	for _, id := range ids {
		all = append(all, calledOne(id))
	}
	return all
}

// calledOne formats a step ID for display, such as "unit etcd.service on emei".
func calledOne(id plan.StepID) string {
	host, of, _ := strings.Cut(string(id), "/")
	r := resource.ID(of)
	return fmt.Sprintf("%s %s %s", r.Kind(), r.Name(), on(host))
}
