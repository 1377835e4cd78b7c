package problem

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/mitchellh/go-wordwrap"
	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/clean"
)

// WriteDiagnostics prints each diagnostic with its position, underlined source line, detail and
// hint. files are the sources from Options.Files. If a source is missing, only the position is
// shown. Text is wrapped at width columns; 0 turns wrapping off.
func WriteDiagnostics(w io.Writer, files map[string]*hcl.File, diags hcl.Diagnostics, width int, color bool) error {
	var out bytes.Buffer
	for _, diag := range diags {
		p := printer{out: &out, width: width, color: color}
		p.diagnostic(files, diag)
	}
	if _, err := w.Write(out.Bytes()); err != nil {
		return fmt.Errorf("write diagnostics: %w", err)
	}
	return nil
}

// printer formats diagnostics. It replaces hcl.NewDiagnosticTextWriter, which would show the value
// of every variable in an expression. printer hides sensitive source lines and values, and prints
// the hint separately. It also escapes terminal control sequences, and truncates long lines around
// the problem.
type printer struct {
	out   *bytes.Buffer
	width int
	color bool
}

const (
	red    = "31"
	yellow = "33"
	bold   = "1"
	cyan   = "36"
)

func (p printer) paint(code, s string) string {
	if !p.color {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}

func (p printer) diagnostic(files map[string]*hcl.File, diag *hcl.Diagnostic) {
	word, code := "Error", red
	if diag.Severity == hcl.DiagWarning {
		word, code = "Warning", yellow
	}
	fmt.Fprintf(p.out, "%s %s\n", p.paint(code, word+":"), p.paint(bold, clean.Text(diag.Summary)))
	if diag.Subject != nil {
		file := files[diag.Subject.Filename]
		if AdviceOf(diag).HideSource {
			file = nil
		}
		p.snippet(file, *diag.Subject, code)
	}
	for _, value := range valuesIn(diag) {
		fmt.Fprintf(p.out, "     with %s\n", redact.Set(nil).Text(value))
	}
	p.paragraph("  ", 0, redact.Set(nil).Text(diag.Detail))
	if hint := Hint(diag); hint != "" {
		p.paragraph("  "+p.paint(cyan, "Hint:")+" ", len("Hint: "), redact.Declared(hint))
	}
	p.out.WriteByte('\n')
}

// snippet prints the position of a source range and its first line, and underlines the range.
func (p printer) snippet(file *hcl.File, subject hcl.Range, code string) {
	where := fmt.Sprintf("%s:%d,%d", subject.Filename, subject.Start.Line, subject.Start.Column)
	if file != nil && file.Bytes != nil {
		if c, ok := file.Nav.(interface{ ContextString(offset int) string }); ok {
			if context := c.ContextString(subject.Start.Byte); context != "" {
				where += ", in " + Shortened(context, 100)
			}
		}
	}
	fmt.Fprintf(p.out, "  on %s:\n", clean.Text(where))
	line, start, end, ok := lineOf(file, subject)
	if !ok || redact.IsSecret(line) {
		return
	}
	line, start, end = window(line, start, end)
	gutter := fmt.Sprintf("%4d: ", subject.Start.Line)
	fmt.Fprintf(p.out, "%s%s\n", gutter, clean.Text(line))
	indent := strings.Map(func(r rune) rune {
		if r == '\t' {
			return '\t'
		}
		return ' '
	}, clean.Text(line[:start]))
	marks := max(1, utf8.RuneCountInString(clean.Text(line[start:end])))
	fmt.Fprintf(p.out, "%s%s%s\n", strings.Repeat(" ", len(gutter)), indent, p.paint(code, strings.Repeat("^", marks)))
}

// longestLine is how much of a source line is shown, in bytes.
const longestLine = 200

// window truncates a long source line to the part around the byte range from start to end. It also
// returns the offsets of that range in the truncated line.
func window(line string, start, end int) (string, int, int) {
	if len(line) <= longestLine {
		return line, start, end
	}
	from := max(0, start-longestLine/4)
	for from > 0 && !utf8.RuneStart(line[from]) {
		from--
	}
	to := min(len(line), from+longestLine)
	for to < len(line) && !utf8.RuneStart(line[to]) {
		to--
	}
	before, after := "", ""
	if from > 0 {
		before = "…"
	}
	if to < len(line) {
		after = "…"
	}
	shift := len(before) - from
	return before + line[from:to] + after, start + shift, max(start, min(end, to)) + shift
}

// lineOf returns the line in which a source range begins, and the byte offsets of the range within
// that line.
func lineOf(file *hcl.File, subject hcl.Range) (line string, start, end int, ok bool) {
	if file == nil || subject.Start.Byte > len(file.Bytes) || subject.Start.Byte < 0 {
		return "", 0, 0, false
	}
	from := bytes.LastIndexByte(file.Bytes[:subject.Start.Byte], '\n') + 1
	to := len(file.Bytes)
	if i := bytes.IndexByte(file.Bytes[subject.Start.Byte:], '\n'); i >= 0 {
		to = subject.Start.Byte + i
	}
	line = strings.TrimSuffix(string(file.Bytes[from:to]), "\r")
	start = min(subject.Start.Byte-from, len(line))
	end = min(max(subject.End.Byte-from, start), len(line))
	return line, start, end, true
}

// paragraph writes indented, wrapped text. The first argument is the prefix of the first line, such
// as "Hint: " with its indentation. The second argument is the width of that prefix without the
// indentation.
func (p printer) paragraph(lead string, taken int, text string) {
	if text == "" {
		return
	}
	for i, line := range strings.Split(strings.TrimRight(text, "\n"), "\n") {
		if i > 0 {
			lead = "    "
		}
		for j, part := range wrap(clean.Text(line), p.width-4, taken) {
			if j > 0 {
				lead = "  "
			}
			fmt.Fprintf(p.out, "%s%s\n", lead, part)
		}
	}
}

// wrap splits a line at spaces into lines of at most the given width. Longer words are not split.
// The last argument is the number of columns that a prefix already uses on the first line.
func wrap(line string, width, taken int) []string {
	if width <= 10 || utf8.RuneCountInString(line)+taken <= width {
		return []string{line}
	}
	words := strings.Repeat("_", taken) + strings.Join(strings.Fields(line), " ")
	return strings.Split(wordwrap.WrapString(words, uint(width))[taken:], "\n")
}

// valuesIn returns the values that the expression refers to, such as "count.index = 3".
func valuesIn(diag *hcl.Diagnostic) []string {
	if diag.Expression == nil || diag.EvalContext == nil {
		return nil
	}
	var values []string
	for _, t := range diag.Expression.Variables() {
		v, diags := t.TraverseAbs(diag.EvalContext)
		if diags.HasErrors() {
			continue
		}
		if s := fmt.Sprintf("%s = %s", traversalText(t), shortValue(v)); !slices.Contains(values, s) {
			values = append(values, s)
		}
	}
	slices.Sort(values)
	const most = 8
	if len(values) > most {
		values = append(values[:most:most], fmt.Sprintf("%d more", len(values)-most))
	}
	return values
}

func traversalText(t hcl.Traversal) string {
	var s strings.Builder
	for _, step := range t {
		switch step := step.(type) {
		case hcl.TraverseRoot:
			s.WriteString(step.Name)
		case hcl.TraverseAttr:
			s.WriteString("." + step.Name)
		case hcl.TraverseIndex:
			s.WriteString("[" + shortValue(step.Key) + "]")
		}
	}
	return s.String()
}

func shortValue(v cty.Value) string {
	v, _ = v.Unmark()
	switch t := v.Type(); {
	case !v.IsKnown():
		return "(unknown)"
	case v.IsNull():
		return "null"
	case t == cty.String:
		return Quote(v.AsString())
	case t == cty.Number:
		f := v.AsBigFloat()
		if f.IsInt() && f.MantExp(nil) < 64 {
			return f.Text('f', 0)
		}
		return f.Text('g', 10)
	case t == cty.Bool:
		return strconv.FormatBool(v.True())
	case t.IsCollectionType() || t.IsTupleType() || t.IsObjectType():
		return fmt.Sprintf("%s of %s", TypeName(t), english.Count(v.LengthInt(), "element"))
	default:
		return TypeName(t)
	}
}

// JSONDiagnostic is the machine-readable form of a diagnostic. Its fields are stable.
type JSONDiagnostic struct {
	Severity string     `json:"severity"` // "error" or "warning"
	Summary  string     `json:"summary"`  // the type of problem; see docs/reference/inventory-messages.md
	Detail   string     `json:"detail,omitempty"`
	Hint     string     `json:"hint,omitempty"`
	Range    *JSONRange `json:"range,omitempty"`
}

// JSONRange is a range in a source file. It includes the start and excludes the end.
type JSONRange struct {
	File  string  `json:"file"`
	Start JSONPos `json:"start"`
	End   JSONPos `json:"end"`
}

// JSONPos counts lines and columns from 1, bytes from 0.
type JSONPos struct {
	Line   int `json:"line"`
	Column int `json:"column"`
	Byte   int `json:"byte"`
}

// JSONDiagnostics converts diagnostics to their machine-readable form. The result is never nil, so
// it always encodes as a JSON list.
func JSONDiagnostics(diags hcl.Diagnostics) []JSONDiagnostic {
	list := make([]JSONDiagnostic, 0, len(diags))
	for _, diag := range diags {
		j := JSONDiagnostic{Severity: "error", Summary: diag.Summary, Detail: redact.Set(nil).Text(diag.Detail), Hint: redact.Declared(Hint(diag))}
		if diag.Severity == hcl.DiagWarning {
			j.Severity = "warning"
		}
		if s := diag.Subject; s != nil {
			j.Range = &JSONRange{s.Filename, JSONPos(s.Start), JSONPos(s.End)}
		}
		list = append(list, j)
	}
	return list
}

// WriteDiagnosticsJSON writes {"format": 1, "diagnostics": […]}.
func WriteDiagnosticsJSON(w io.Writer, diags hcl.Diagnostics) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	document := struct {
		Format      int              `json:"format"`
		Diagnostics []JSONDiagnostic `json:"diagnostics"`
	}{1, JSONDiagnostics(diags)}
	if err := encoder.Encode(document); err != nil {
		return fmt.Errorf("write diagnostics: %w", err)
	}
	return nil
}

// Quote truncates and escapes user input so that it fits on one line.
func Quote(s string) string { return strconv.Quote(Shortened(redact.Declared(s), 80)) }

// TypeName describes an HCL type for messages, such as "a list".
func TypeName(t cty.Type) string {
	switch {
	case t == cty.String:
		return "text"
	case t == cty.Number:
		return "a number"
	case t == cty.Bool:
		return "true or false"
	case t.IsListType() || t.IsTupleType() || t.IsSetType():
		return "a list"
	case t.IsMapType() || t.IsObjectType():
		return "an object"
	case t == cty.DynamicPseudoType:
		return "any value"
	}
	return t.FriendlyName()
}
