package render

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/intent"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// commentSize is the maximum size of the Markdown in bytes. GitHub limits comments to 65,536
// characters; GitLab allows more.
const commentSize = 60000

// Markdown writes a plan as a pull request comment: the summary first, then a collapsible section
// for each host. If the comment is too large, Markdown removes the diffs, starting with the
// largest. If that is not enough, it also replaces the lists of changes with counts. A note then
// explains how to get the full plan.
func Markdown(w io.Writer, doc Document, o Options) error {
	limit := commentSize
	if o.Verbose {
		limit = 0
	}
	m := &markdown{doc: &doc, text: &text{options: Options{Verbose: true}, doc: &doc}, verbose: o.Verbose, omitted: map[*resource.Text]bool{}}
	_, err := w.Write(m.render(limit))
	return err
}

// MarkdownErrors writes the comment for an inventory that can't be planned.
func MarkdownErrors(w io.Writer, diags []inventory.JSONDiagnostic) error {
	b := bytes.NewBufferString("### No plan\n\n")
	list(b, "Errors: fix these first", linesOf(remarksOf(diags, "error")))
	list(b, "Warnings", linesOf(remarksOf(diags, "warning")))
	if b.Len() > commentSize {
		b.Truncate(bytes.LastIndexByte(b.Bytes()[:commentSize-pointer], '\n') + 1)
		b.WriteString("\n_`kinstall validate` lists the others._\n")
	}
	_, err := w.Write(b.Bytes())
	return err
}

// pointer is the number of bytes that are reserved for a final note.
const pointer = 400

type markdown struct {
	doc     *Document
	text    *text // provides the wording shared with the text format
	verbose bool
	diffs   []writtenDiff
	omitted map[*resource.Text]bool
}

type writtenDiff struct {
	text *resource.Text
	size int
}

// parts returns the head with the scripts, the sections, and the size of both.
func (m *markdown) parts(sections []section) (head []byte, bodies [][]byte, size int) {
	b := bytes.NewBuffer(m.head())
	for _, e := range m.doc.editedTexts() {
		fmt.Fprintf(b, "**%s**\n", inline(e.title))
		m.diff(b, e.text, nil)
		b.WriteString("\n")
	}
	for _, s := range sections {
		bodies = append(bodies, m.section(s))
		size += len(bodies[len(bodies)-1])
	}
	return b.Bytes(), bodies, size + b.Len()
}

func (m *markdown) render(limit int) []byte {
	sections := m.doc.sharedSections(limit == 0)
	head, bodies, size := m.parts(sections)
	cut := limit > 0 && size > limit-pointer
	if cut {
		slices.SortStableFunc(m.diffs, func(a, b writtenDiff) int { return b.size - a.size })
		lists := size
		for _, d := range m.diffs {
			lists -= d.size - len(diffOmitted)
		}
		for _, d := range m.diffs {
			const small = 1000 // if the lists must be cut anyway, these diffs stay
			if size > limit-pointer && (d.size > small || lists <= limit-pointer) {
				m.omitted[d.text], size = true, size-d.size+len(diffOmitted)
			}
		}
		head, bodies, size = m.parts(sections)
		for i := len(sections) - 1; i >= 0 && size > limit-pointer; i-- {
			counts := []byte("<p>" + m.counts(sections[i]) + "</p>\n\n")
			bodies[i], size = counts, size-len(bodies[i])+len(counts)
		}
	}
	if limit > 0 && len(head) > limit-pointer {
		head, cut = append(head[:bytes.LastIndexByte(head[:limit-pointer], '\n')+1], '\n'), true
	}
	b := bytes.NewBuffer(head)
	left := 0
	for i := range bodies {
		if limit > 0 && b.Len()+len(bodies[i]) > limit-pointer {
			left++
			continue
		}
		b.Write(bodies[i])
	}
	if left > 0 {
		fmt.Fprintf(b, "%s more.\n\n", english.Count(left, "place"))
	}
	if cut && m.doc.Offline != nil {
		b.WriteString("_Some details are omitted to fit the size limit of a comment._ For the full plan, add `-verbose`.\n")
	} else if cut {
		b.WriteString("_Some details are omitted to fit the size limit of a comment._ For the full plan, run `kinstall show FILE` or `kinstall show FILE -format markdown -verbose`.\n")
	}
	return b.Bytes()
}

// head returns the top of the comment: the summary line, problems and risks.
func (m *markdown) head() []byte {
	b := &bytes.Buffer{}
	title := "Plan for " + m.doc.Cluster.Name
	if u := m.doc.Upgrade; u != nil {
		title += ": " + u.Title
	}
	fmt.Fprintf(b, "### %s\n\n", inline(title))
	m.summary(b)
	if u := m.doc.Upgrade; u != nil && u.Undo != nil {
		fmt.Fprintf(b, "%s\n\n", inline(u.Undo.Text))
	}
	var problems, away, destructive, later, risks, order []string
	for _, p := range m.doc.sharedProblems() {
		problems = append(problems, sentence(p.Host+": "+p.Summary, p.Hint))
	}
	for _, h := range m.doc.Hosts {
		if h.Error != "" {
			away = append(away, sentence(m.doc.called(h.Name)+": "+strings.TrimPrefix(h.Error, h.Name+": "), h.Hint))
		}
	}
	if e := m.doc.Cluster.Error; e != "" {
		away = append(away, sentence(apiUnknown+e, m.doc.Cluster.Hint))
	}
	brief := &text{doc: m.doc}
	for _, r := range m.doc.Risks {
		if r.Destructive {
			destructive = append(destructive, sentence(brief.risk(r), r.Hint))
		} else if r.Code == plan.CodePublicPorts {
			risks = append(risks, sentence(brief.risk(r), r.Hint))
		} else {
			risks = append(risks, brief.risk(r))
		}
	}
	for _, l := range m.doc.Later {
		later = append(later, fmt.Sprintf("%s %s %s %s: %s", l.Action, l.ID.Kind(), l.ID.Name(), on(l.Host), l.Reason))
	}
	for _, r := range m.doc.Rollouts {
		order = append(order, r.Title+": "+brief.order(r)+"; checks: "+strings.Join(r.Checks, "; "))
	}
	list(b, "Problems: fix these before you apply", problems)
	list(b, "Risks: destructive changes", destructive)
	list(b, outdatedTitle, linesOf(m.doc.historyRemarks(false)))
	if m.doc.blocked() || m.doc.Cluster.Error != "" {
		list(b, "Unreachable", away)
	} else {
		list(b, "Skipped because they are unreachable", away)
	}
	list(b, "Risks", risks)
	list(b, "Warnings", linesOf(remarksOf(m.doc.Warnings, "warning")))
	list(b, "Workloads", slices.Concat(m.doc.workloadLines(false)))
	var health []string
	for _, f := range m.doc.Health {
		health = append(health, sentence(healthLine(f), f.Hint))
	}
	list(b, "Health", health)
	list(b, "Rolling updates: each member must pass its checks, or it is rolled back", order)
	list(b, "Skipped changes that depend on unreachable hosts", later)
	if o := m.doc.Offline; o != nil {
		fmt.Fprintf(b, "> **Inventories %s.** %s\n\n", offlineTitle, inline(strings.Join(o.Unknown, " ")))
	}
	return b.Bytes()
}

// summary writes the intents and the totals. The settings get a third of a comment, so that the risks fit.
func (m *markdown) summary(b *bytes.Buffer) {
	more := 0
	for _, l := range m.doc.Intents {
		switch line := inline(l.Text); {
		case m.doc.small():
		case !m.verbose && b.Len()+len(line) > commentSize/3 && l.Kind != intent.Workloads:
			more++
		case len(m.doc.Intents) == 1:
			b.WriteString(line + "<br>")
		default:
			fmt.Fprintf(b, "- %s\n", line)
		}
	}
	if more > 0 {
		fmt.Fprintf(b, "- **%s; `-verbose` lists all.**\n", english.Agree(more, "more change does not fit", "more changes don't fit"))
	}
	if len(m.doc.Intents)+more > 1 {
		b.WriteString("\n")
	}
	fmt.Fprintf(b, "**%s**\n\n", inline(SummaryLine(*m.doc)))
}

func list(b *bytes.Buffer, title string, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintf(b, "**%s**\n\n", title)
	for _, line := range lines {
		fmt.Fprintf(b, "- %s\n", inline(strings.ReplaceAll(strings.TrimSpace(line), "\n", " ")))
	}
	b.WriteString("\n")
}

func linesOf(remarks []pageRemark) (lines []string) {
	for _, r := range remarks {
		lines = append(lines, sentence(r.Where+": "+r.Text, r.Hint))
	}
	return lines
}

func sentence(text, hint string) string {
	if hint == "" {
		return text
	}
	return text + " (" + hint + ")"
}

// counts returns the heading of a section, as HTML.
func (m *markdown) counts(s section) string {
	counts := map[string]int{}
	var order, parts []string
	add := func(action resource.Action, n int) {
		name := signOf(action).counted
		if counts[name] == 0 {
			order = append(order, name)
		}
		counts[name] += n
	}
	for _, e := range s.entries {
		if add(e.Action, 1+e.more); e.restartsPod() {
			add(resource.Restart, 1)
		}
	}
	for _, name := range order {
		parts = append(parts, fmt.Sprintf("%d %s", counts[name], name))
	}
	return inert(m.doc.heading(s) + ": " + strings.Join(parts, ", "))
}

func (m *markdown) section(s section) []byte {
	if len(s.entries) == 0 {
		return nil // a section is empty only if the API could not be queried, which m.head reports
	}
	b := &bytes.Buffer{}
	fmt.Fprintf(b, "<details><summary>%s</summary>\n\n", m.counts(s))
	if rest, routine := m.doc.withoutInstalled(s.entries); routine != "" && !m.verbose {
		s.entries = rest
		fmt.Fprintf(b, "- `+` %s\n", inline(routine))
	}
	for _, e := range s.entries {
		m.entry(b, e)
	}
	b.WriteString("\n</details>\n\n")
	return b.Bytes()
}

const diffOmitted = "  _(diff omitted)_\n"

func (m *markdown) diff(b *bytes.Buffer, text *resource.Text, binary *Binary) {
	if m.omitted[text] {
		b.WriteString(diffOmitted)
		return
	}
	var lines []string
	for _, l := range append(binaryLines(binary), diffLines(text)...) {
		lines = append(lines, strings.TrimPrefix(l.text, spaces(bodyIndent-2)))
	}
	start := b.Len()
	if fenced(b, "diff", lines); text != nil && len(lines) > 0 {
		m.diffs = append(m.diffs, writtenDiff{text, b.Len() - start})
	}
}

func (m *markdown) entry(b *bytes.Buffer, e entry) {
	fmt.Fprintf(b, "- `%s` %s %s", Sign(e.Action), inline(e.Kind), code(e.Name))
	if e.RevertsItself {
		b.WriteString(" **(auto-rollback)**")
	}
	var notes []string
	if e.gate != nil {
		notes = append(notes, e.gate.Text)
	}
	for _, n := range m.text.reasons(e.Change) {
		notes = append(notes, n.text)
	}
	notes = append(notes, e.Brief...)
	for _, f := range e.Fields {
		notes = append(notes, m.text.formatField(f))
	}
	if e.Sensitive {
		notes = append(notes, notShown)
	}
	if len(notes) > 0 {
		fmt.Fprintf(b, ": %s", inline(strings.ReplaceAll(strings.Join(notes, "; "), "\n", " ")))
	}
	b.WriteString("\n")
	m.diff(b, e.Text, e.Binary)
	var lines []string
	for _, l := range m.text.logLines(e.Change.Change) {
		lines = append(lines, strings.TrimPrefix(l.text, spaces(bodyIndent)))
	}
	fenced(b, "text", lines)
}
