// Package render formats a plan.Delta for display. NewDocument first converts the Delta to a
// Document, which holds everything that is shown and can be saved as JSON. The functions Text,
// JSON, Markdown, HTML, Graph and Addresses then format the Document. The function Status formats a
// status.Document.
//
// The same Document and Options always produce the same bytes. The package never inspects the
// terminal; callers choose color and width. Text from hosts and errors is untrusted, so control
// characters are escaped and cannot affect the terminal. A value that is marked sensitive is never
// written, even if a resource put it into a Change by mistake.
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

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// Options controls human-readable output.
type Options struct {
	// Color wraps parts of lines into ANSI escape sequences.
	Color bool
	// Width is the number of columns for wrapping reasons and lists, or 0 for no limit. File
	// content is never wrapped.
	Width int
	// Verbose shows everything: new files, long diffs, changes repeated on several hosts, and full
	// digests.
	Verbose bool
	// Brief makes Text count the new resources of each host instead of listing them. Verbose overrides it.
	Brief bool
}

// Text prints a plan. It starts with the summary, problems, risks, the order of rolling updates and a table of
// change counts. The sections with changes follow: the local machine, each host in inventory order,
// and the cluster API. The totals come last.
//
// Unless Verbose is set, the output is shortened. A new resource takes one line, hosts with
// the same changes share a section, and long diffs are truncated.
func Text(w io.Writer, doc Document, o Options) error {
	t := &text{options: o, doc: &doc, first: map[string]string{}}
	sections := doc.sharedSections(o.Verbose)
	t.column = t.reasonColumn(sections)
	t.summary()
	t.offline()
	risksFirst := doc.destructive() && len(doc.Problems) == 0
	if risksFirst {
		t.risks()
	}
	t.history()
	t.problems()
	t.unreachable()
	if !risksFirst {
		t.risks()
	}
	t.warnings()
	t.workloads()
	t.health()
	t.editedTexts()
	t.rollouts()
	preview := doc.Offline != nil && doc.Offline.emptyHosts && !o.Verbose
	if !preview {
		t.overview(sections)
	}
	switch {
	case preview:
		t.preview()
	case !o.Verbose && doc.hasSettings():
		t.settings(doc.sections())
	case !o.Verbose && o.Brief:
		t.existing(doc.sections())
	default:
		for _, s := range sections {
			t.section(s)
		}
	}
	t.phaseList()
	t.line(span{bold, SummaryLine(doc)})
	if n := len(doc.Problems); n > 0 {
		t.line(span{red, fmt.Sprintf("%s must be fixed before you can apply.", english.Count(n, "problem"))})
	}
	_, err := w.Write(t.out.Bytes())
	return err
}

// phaseList prints the phases of the apply. It prints nothing for a single phase, or for an
// upgrade, whose phases are already listed.
func (t *text) phaseList() {
	if len(t.doc.Phases) < 2 || t.doc.Upgrade != nil {
		return
	}
	titles := make([]string, len(t.doc.Phases))
	for i, p := range t.doc.Phases {
		titles[i] = Clean(p.Title)
	}
	if more := len(titles) - shownPlaces; more > 1 && !t.options.Verbose { // a reboot has a phase for each batch
		titles = append(titles[:shownPlaces], fmt.Sprintf("%d more", more))
	}
	t.line(span{plain, "Phases: " + strings.Join(titles, " → ")})
}

// SummaryLine is the last line of a printed plan, without a newline.
func SummaryLine(doc Document) string {
	s := doc.Summary
	if doc.Offline != nil && doc.Offline.OldInvalid {
		return "The old inventory is invalid, so the changes are unknown. The new inventory is valid."
	}
	if s.Changes() == 0 && len(doc.Problems) == 0 {
		verb := "are"
		if s.HostsUnchanged == 1 {
			verb = "is"
		}
		line := fmt.Sprintf("%s %d of %s %s as planned", noChanges(doc), s.HostsUnchanged, english.Count(s.Hosts, "host"), verb)
		if s.Unreachable > 0 {
			line += fmt.Sprintf("; %s %s", english.Count(s.Unreachable, "host"), away(doc))
		}
		return line + "." + waiting(s)
	}
	for _, c := range doc.Changes {
		if c.restartsPod() {
			s.Restart++
		}
	}
	line := fmt.Sprintf("Plan: %d to create, %d to change, %d to delete, %d to restart", s.Create, s.Change, s.Delete, s.Restart)
	if s.Check > 0 {
		line += fmt.Sprintf(", %d to check", s.Check)
	}
	if s.Deferred > 0 {
		line += fmt.Sprintf(", %d known after apply", s.Deferred)
	}
	line += fmt.Sprintf(" %s; %s unchanged", places(s), english.Count(s.HostsUnchanged, "host"))
	if s.Unreachable > 0 {
		line += fmt.Sprintf(", %d %s", s.Unreachable, away(doc))
	}
	return line + "." + waiting(s)
}

// The function places describes where the changes are: "on 2 of 4 hosts and in the cluster".
func places(s plan.Summary) string {
	var all []string
	if s.HostsChanged > 0 || s.Cluster+s.Operator == 0 {
		all = append(all, fmt.Sprintf("on %d of %s", s.HostsChanged, english.Count(s.Hosts, "host")))
	}
	if s.Cluster > 0 {
		all = append(all, "in the cluster")
	}
	if s.Operator > 0 {
		all = append(all, "on your workstation")
	}
	last := len(all) - 1
	if last == 0 {
		return all[0]
	}
	return strings.Join(all[:last], ", ") + " and " + all[last]
}

// The type text holds the state and the output buffer while a plan is formatted as text.
type text struct {
	options Options
	doc     *Document
	column  int               // the screen column in which reasons start, counted from 0
	first   map[string]string // for each change already printed, the first host that it was printed for
	out     bytes.Buffer
}

// section holds the changes of one host, the local machine or the cluster.
type section struct {
	host    string   // a host name, plan.Operator or plan.Cluster
	others  []string // more hosts with the same changes
	adapted bool     // their changes differ in their own names or addresses
	entries []entry
}

// entry is one item in a section of a printed plan: a change or a health check.
type entry struct {
	Change
	more int   // how many other nodes share the entry
	gate *Gate // the health check; nil if the entry is a change
}

// The method sections groups the changes and health checks by host, in document order.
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
			add(entry{Change: Change{Host: g.Host, ID: g.ID, Kind: string(g.ID.Kind()), Name: g.ID.Name(), After: g.After, AfterRules: g.AfterRules, Change: resource.Change{Action: resource.Wait}}, gate: &g})
		}
		if i < len(doc.Changes) {
			add(entry{Change: doc.Changes[i]})
		}
	}
	if n := len(sections); doc.Cluster.Error != "" && (n == 0 || sections[n-1].host != plan.Cluster) {
		sections = append(sections, section{host: plan.Cluster}) // an empty section, to show the error
	}
	return sections
}

// placesOf takes a map that is keyed by host name, and returns its keys in the order of a printed
// plan: the local machine, the inventory's hosts, the hosts that are being removed, and the
// cluster.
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

// title returns the heading of a section. It escapes the name, because a saved document is
// untrusted.
func (doc *Document) title(host string) string { return Clean(doc.called(host)) }

func (doc *Document) called(host string) string {
	switch host {
	case plan.Operator:
		return "workstation"
	case plan.Cluster:
		return "cluster api"
	case "":
		return "inventory"
	}
	switch h := doc.host(host); {
	case h.Address == "":
		return "host " + host
	case h.Leaves:
		return fmt.Sprintf("host %s (%s, to be removed)", host, h.Address)
	default:
		return fmt.Sprintf("host %s (%s)", host, h.Address)
	}
}

// host returns the document's entry for a host, or a Host with only the name if there is none.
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
	t.hanging(bold, "# ", "#   ", t.doc.heading(s))
	if s.host == plan.Cluster && t.doc.Cluster.Error != "" {
		t.message(apiUnknown + t.doc.Cluster.Error)
		t.hint(t.doc.Cluster.Hint)
	}
	if rest, routine := t.doc.withoutInstalled(s.entries); routine != "" && !t.options.Verbose {
		s.entries = rest
		t.hanging(green, "  + ", spaces(bodyIndent), routine)
	}
	entries, more, host := t.repeated(s)
	for _, e := range t.withoutCommonReason(t.withoutRoutine(entries)) {
		t.entry(e)
	}
	if more > 0 {
		t.line(span{dim, fmt.Sprintf("%s(%d more to create, the same as on %s)", spaces(bodyIndent), more, Clean(host))})
	}
	t.line()
}

// The method unreachable prints the unreachable hosts with their errors.
func (t *text) unreachable() {
	if t.doc.Summary.Unreachable == 0 {
		return
	}
	head := "# unreachable"
	if !t.doc.blocked() {
		head = "# skipped: these hosts are unreachable, so their changes are unknown"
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

// The function advice returns an error's hint, or "" if it has none.
func advice(err error) string {
	var adviser interface{ Hint() string }
	if errors.As(err, &adviser) {
		return adviser.Hint()
	}
	return ""
}

// sharedProblems merges problems that are identical on several hosts, so that each is printed once.
// In the result, Host and Summary are text for display, such as "hosts emei, wudang".
func (doc *Document) sharedProblems() []plan.Problem {
	hosts := map[plan.Problem][]string{}
	var shared []plan.Problem
	for _, p := range doc.Problems {
		alike := plan.Problem{Summary: WithCode(p.Summary, p.Code), Hint: p.Hint}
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

// message prints a wrapped error message, with a mark before the first line.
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

// hint prints a suggested fix below a message. Only the first line is wrapped. The following lines
// are printed unchanged, because users copy them.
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
