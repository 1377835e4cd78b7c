package render

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
)

// GraphFormats returns the formats that Graph supports. The first is the default.
func GraphFormats() []string { return []string{"dot", "mermaid"} }

// graphLanguage holds the fmt format strings of a graph format.
type graphLanguage struct {
	begin, end string
	place      string // starts a host's subgraph; takes the host's number and label
	placeEnd   string
	node       string // takes the node's number and label
	edge       string // takes two node numbers, the dependency first
	ruleEdge   string // like edge, with the ordering rule's reason as a third argument
	text       func(string) string
}

// Graph writes a document's changes and health checks with their dependencies. If host names are
// given, only those hosts are included.
func Graph(w io.Writer, format string, doc Document, places []string) error {
	// Without newrank, Graphviz can fail on labelled edges between subgraphs.
	language := graphLanguage{
		"digraph " + dotText("kinstall plan for "+doc.Cluster.Name) + " {\n  rankdir=LR;\n  newrank=true;\n  node [shape=box, fontname=\"monospace\"];\n", "}\n",
		"  subgraph cluster_%d {\n    label=%s;\n", "  }\n", "    n%d [label=%s];\n", "  n%d -> n%d;\n", "  n%d -> n%d [label=%s];\n", dotText,
	}
	if format == "mermaid" {
		language = graphLanguage{"flowchart LR\n", "", "  subgraph s%d[%s]\n", "  end\n", "    n%d[%s]\n", "  n%d --> n%d\n", "  n%[1]d -->|%[3]s| n%[2]d\n", mermaidText}
	}
	b := bytes.NewBufferString(language.begin)
	numbers, shown := map[plan.StepID]int{}, 0
	var entries []entry
	for _, s := range doc.sections() {
		if len(s.entries) == 0 || len(places) > 0 && !slices.Contains(places, s.host) {
			continue
		}
		fmt.Fprintf(b, language.place, shown, language.text(doc.called(s.host)))
		shown++
		for _, e := range s.entries {
			text := Sign(e.Action) + " " + e.Kind + " " + e.Name
			if e.gate != nil {
				text += ": " + e.gate.Text
			}
			numbers[plan.NewStepID(e.Host, e.ID)] = len(entries)
			fmt.Fprintf(b, language.node, len(entries), language.text(text))
			entries = append(entries, e)
		}
		b.WriteString(language.placeEnd)
	}
	waits := doc.memberWaits()
	for i, e := range entries {
		wait := waits[plan.NewStepID(e.Host, e.ID)]
		if before, ok := numbers[wait.member]; ok {
			fmt.Fprintf(b, language.ruleEdge, before, i, language.text(wait.reason))
		}
		for _, id := range e.After {
			before, ok := numbers[id]
			switch reason := doc.Rules[e.AfterRules[id]]; {
			case !ok:
			case reason != "":
				fmt.Fprintf(b, language.ruleEdge, before, i, language.text(reason))
			default:
				fmt.Fprintf(b, language.edge, before, i)
			}
		}
	}
	b.WriteString(language.end)
	_, err := w.Write(b.Bytes())
	return err
}

// dotText quotes s for Graphviz. It escapes backslashes and ampersands, because Graphviz would
// expand sequences such as \N and HTML entities.
func dotText(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "&", "&amp;").Replace(Clean(s)) + `"`
}

// The pattern meaningful matches characters that may be special in a Mermaid label: quotes,
// entities, HTML and Markdown.
var meaningful = regexp.MustCompile(`[^\pL\pN /.,:=_+~±↻◎◷?→()-]`)

// mermaidText quotes s for Mermaid, and replaces special characters with numeric entities.
func mermaidText(s string) string {
	return `"` + meaningful.ReplaceAllStringFunc(Clean(s), func(c string) string { return fmt.Sprintf("#%d;", []rune(c)[0]) }) + `"`
}
