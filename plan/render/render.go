// Package render turns a plan.Delta into what people and programs read: first into
// a Document, which is all that is shown and can be kept, and that into the printed
// plan (Text), JSON, Markdown, a page for browsers (HTML), a Graph, and the table of
// addresses (Addresses). Status prints a status.Document.
//
// It is pure like the rest of plan: the same Document and Options give the same
// bytes, and nothing here asks what the output is connected to. Callers decide
// on color and width. What comes from a host or from an error is never trusted:
// control characters are shown escaped, so that a file found on a host can't
// rewrite the reader's terminal. A value marked sensitive is never written,
// even if a resource kind put it into a Change by mistake.
package render

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// Options for people's output.
type Options struct {
	// Color wraps parts of lines into ANSI escape sequences.
	Color bool
	// Width in columns that reasons and lists are laid out for; 0 means no
	// limit. Lines of files are never broken, whatever the width.
	Width int
	// Verbose shows everything: new files, long diffs, what is the same on
	// several hosts, whole digests.
	Verbose bool
}

// Text prints what would be changed. First what matters: what stands in the
// way, what is risked, in which order what serves is changed, and a table of
// places with their numbers of changes. Then the details: a section for the
// operator's machine, for each host in inventory order and for the cluster's
// API, as far as something changes there. The summary is the last line.
//
// Unless Verbose is set, what is new is told in one line, what is new just so on
// several hosts by its number, and long diffs are cut.
func Text(w io.Writer, doc Document, o Options) error {
	t := &text{options: o, doc: &doc, first: map[string]string{}}
	sections := doc.sections()
	t.column = t.reasonColumn(sections)
	risksFirst := doc.destructive() && len(doc.Problems) == 0
	if risksFirst {
		t.risks()
	}
	t.history()
	t.upgrade()
	t.problems()
	t.unreachable()
	if !risksFirst {
		t.risks()
	}
	t.health()
	t.health()
	t.rollouts()
	t.overview(sections)
	for _, s := range sections {
		t.section(s)
	}
	t.goesThrough()
	t.line(span{bold, SummaryLine(doc)})
	if n := len(doc.Problems); n > 0 {
		t.line(span{red, fmt.Sprintf("%s must be solved before anything can be applied.", count(n, "problem"))})
	}
	_, err := w.Write(t.out.Bytes())
	return err
}

// goesThrough names the phases of an apply, unless there is one only, or those of an
// upgrade were told in full.
func (t *text) goesThrough() {
	if len(t.doc.Phases) < 2 || t.doc.Upgrade != nil {
		return
	}
	titles := make([]string, len(t.doc.Phases))
	for i, p := range t.doc.Phases {
		titles[i] = Clean(p.Title)
	}
	t.line(span{plain, "Phases: " + strings.Join(titles, " → ")})
}

// SummaryLine is the last line of a printed plan, without a newline.
func SummaryLine(doc Document) string {
	s := doc.Summary
	if s.Changes() == 0 && len(doc.Problems) == 0 {
		verb := "are"
		if s.HostsUnchanged == 1 {
			verb = "is"
		}
		line := fmt.Sprintf("%s %d of %s %s as planned", noChanges(doc), s.HostsUnchanged, count(s.Hosts, "host"), verb)
		if s.Unreachable > 0 {
			line += fmt.Sprintf("; %s %s", count(s.Unreachable, "host"), away(doc))
		}
		return line + "." + waiting(s)
	}
	line := fmt.Sprintf("Plan: %d to create, %d to change, %d to delete, %d to restart", s.Create, s.Change, s.Delete, s.Restart)
	if s.Check > 0 {
		line += fmt.Sprintf(", %d to check", s.Check)
	}
	if s.Deferred > 0 {
		line += fmt.Sprintf(", %d known after apply", s.Deferred)
	}
	line += fmt.Sprintf(" %s; %s unchanged", places(s), count(s.HostsUnchanged, "host"))
	if s.Unreachable > 0 {
		line += fmt.Sprintf(", %d %s", s.Unreachable, away(doc))
	}
	return line + "." + waiting(s)
}

// places says where something changes: "on 2 of 4 hosts and in the cluster".
func places(s plan.Summary) string {
	var all []string
	if s.HostsChanged > 0 || s.Cluster+s.Operator == 0 {
		all = append(all, fmt.Sprintf("on %d of %s", s.HostsChanged, count(s.Hosts, "host")))
	}
	if s.Cluster > 0 {
		all = append(all, "in the cluster")
	}
	if s.Operator > 0 {
		all = append(all, "on the operator's machine")
	}
	last := len(all) - 1
	if last == 0 {
		return all[0]
	}
	return strings.Join(all[:last], ", ") + " and " + all[last]
}

// count is "1 host", "2 hosts".
func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// text is one rendering in progress.
type text struct {
	options Options
	doc     *Document
	column  int               // where reasons start, counted from 0
	first   map[string]string // the host by what was shown for it
	out     bytes.Buffer
}

// section is what changes in one place.
type section struct {
	host    string // as in plan.Step
	entries []entry
}

// entry is a change, or a gate in its place.
type entry struct {
	Change
	gate *Gate // nil of a change
}

// sections are the places where something changes or is waited for, in the order
// of the document.
func (doc *Document) sections() []section {
	var sections []section
	add := func(e entry) {
		if n := len(sections); n == 0 || sections[n-1].host != e.Host {
			sections = append(sections, section{host: e.Host})
		}
		last := &sections[len(sections)-1]
		last.entries = append(last.entries, e)
	}
	gates := doc.Gates
	for i := 0; i <= len(doc.Changes); i++ {
		for len(gates) > 0 && (gates[0].Position <= i || i == len(doc.Changes)) {
			g := gates[0]
			gates = gates[1:]
			add(entry{Change{Host: g.Host, ID: g.ID, Kind: string(g.ID.Kind()), Name: g.ID.Name(), After: g.After, Change: resource.Change{Action: resource.Wait}}, &g})
		}
		if i < len(doc.Changes) {
			add(entry{Change: doc.Changes[i]})
		}
	}
	if n := len(sections); doc.Cluster.Error != "" && (n == 0 || sections[n-1].host != plan.Cluster) {
		sections = append(sections, section{host: plan.Cluster}) // the error is shown all the same
	}
	return sections
}

// placesOf returns the keys of a map in the order of a printed plan: hosts that
// leave come after those that stay.
func placesOf[T any](d *plan.Delta, places map[string]T) []string {
	order := map[string]int{plan.Operator: -1}
	for _, h := range d.Plan.Inventory.Hosts {
		order[h.Name] = len(order)
	}
	for _, l := range d.Leaving {
		order[l.Name] = len(order)
	}
	order[plan.Cluster] = len(order)
	return slices.SortedFunc(maps.Keys(places), func(a, b string) int {
		return cmp.Or(cmp.Compare(order[a], order[b]), cmp.Compare(a, b))
	})
}

// title is how a place is called in a section's first line. A document that was
// kept may have been written by anybody, so names are escaped like all else.
func (doc *Document) title(host string) string { return Clean(doc.called(host)) }

func (doc *Document) called(host string) string {
	switch host {
	case plan.Operator:
		return "operator"
	case plan.Cluster:
		return "cluster api"
	case "":
		return "inventory"
	}
	switch h := doc.host(host); {
	case h.Address == "":
		return "host " + host
	case h.Leaves:
		return fmt.Sprintf("host %s (%s, leaves)", host, h.Address)
	default:
		return fmt.Sprintf("host %s (%s)", host, h.Address)
	}
}

// host is what the document says of a host; its name alone if nothing.
func (doc *Document) host(name string) Host {
	for _, hosts := range [][]Host{doc.Hosts, doc.Elsewhere} {
		for _, h := range hosts {
			if h.Name == name {
				return h
			}
		}
	}
	return Host{Name: name}
}

func (t *text) section(s section) {
	t.line(span{bold, "# " + t.doc.title(s.host)})
	if s.host == plan.Cluster && t.doc.Cluster.Error != "" {
		t.message(apiUnknown + t.doc.Cluster.Error)
		t.hint(t.doc.Cluster.Hint)
	}
	entries, more, host := t.repeated(s)
	for _, e := range t.withoutCommonReason(entries) {
		t.entry(e)
	}
	if more > 0 {
		t.line(span{dim, fmt.Sprintf("%s(%d more to create, the same as on %s)", spaces(bodyIndent), more, Clean(host))})
	}
	t.line()
}

// unreachable names the hosts of which nothing is known, with the cause.
func (t *text) unreachable() {
	if t.doc.Summary.Unreachable == 0 {
		return
	}
	head := "# unreachable"
	if !t.doc.blocked() {
		head = "# left for later: what differs on hosts that can't be reached is not known"
	}
	t.line(span{bold, head})
	for _, h := range t.doc.Hosts {
		if h.Error != "" {
			t.message(t.doc.title(h.Name) + ": " + strings.TrimPrefix(h.Error, h.Name+": "))
			t.hint(h.Hint)
		}
	}
	t.line()
	t.later()
}

// advice is what an error says should be done; "" if nothing.
func advice(err error) string {
	var adviser interface{ Hint() string }
	if errors.As(err, &adviser) {
		return adviser.Hint()
	}
	return ""
}

// sharedProblems are the problems, each once: Host is how the hosts are called that
// have it.
func (doc *Document) sharedProblems() []plan.Problem {
	hosts := map[plan.Problem][]string{}
	var shared []plan.Problem
	for _, p := range doc.Problems {
		alike := plan.Problem{Summary: p.Summary, Hint: p.Hint}
		if hosts[alike] == nil {
			shared = append(shared, alike)
		}
		hosts[alike] = append(hosts[alike], p.Host)
	}
	for i, p := range shared {
		if names := hosts[p]; len(names) == 1 {
			shared[i].Host = doc.called(names[0])
		} else {
			shared[i].Host = "hosts " + strings.Join(names, ", ")
		}
	}
	return shared
}

func (t *text) problems() {
	if len(t.doc.Problems) == 0 {
		return
	}
	t.line(span{bold, "# problems"})
	for _, p := range t.doc.sharedProblems() {
		t.message(Clean(p.Host) + ": " + p.Summary)
		t.hint(p.Hint)
	}
	t.line()
}

// message prints something that is wrong: first line with a mark, wrapped,
// further lines below it.
func (t *text) message(s string) {
	for i, line := range strings.Split(strings.TrimRight(s, "\n"), "\n") {
		for j, part := range wrap(Clean(line), t.options.Width-4) {
			mark := "    "
			if i == 0 && j == 0 {
				mark = "  ! "
			}
			t.line(span{red, mark}, span{plain, part})
		}
	}
}

// hint prints advice below what is wrong. Its first line is wrapped; those
// behind it are there to be copied and stay whole.
func (t *text) hint(s string) {
	if s == "" {
		return
	}
	advice, verbatim, _ := strings.Cut(s, "\n")
	t.hanging(plain, spaces(bodyIndent), spaces(bodyIndent), "hint: "+advice)
	for _, line := range strings.Split(verbatim, "\n") {
		if line != "" {
			t.line(span{plain, spaces(bodyIndent) + Clean(line)})
		}
	}
}
