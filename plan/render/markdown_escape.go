package render

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
)

// The function fenced writes lines as a Markdown code block. The lines must already be escaped with
// Clean. The block's delimiter has more backticks than any line, so that no line can end the block
// early.
func fenced(b *bytes.Buffer, language string, lines []string) {
	if len(lines) == 0 {
		return
	}
	fence := fenceFor(strings.Join(lines, "\n"), 3)
	fmt.Fprintf(b, "\n  %s%s\n", fence, language)
	for _, line := range lines {
		b.WriteString("  " + line + "\n")
	}
	fmt.Fprintf(b, "  %s\n", fence)
}

// The function code formats s as an inline code span.
func code(s string) string {
	s = Clean(s)
	fence := fenceFor(s, 1)
	if len(fence) == 1 {
		return fence + s + fence
	}
	return fence + " " + s + " " + fence
}

// The pattern "special" matches Markdown metacharacters. The pattern "issue" matches text that
// would become an issue link, and "emoji" matches a shortcode, as in the address fd00:100::1.
var (
	special = regexp.MustCompile("[\\\\`*_{}\\[\\]|~]")
	issue   = regexp.MustCompile(`#([0-9])`)
	emoji   = regexp.MustCompile(`:(?:(?:[a-z_]+|100|1234):)+`)
)

// The function inline escapes s for a Markdown line, so that it cannot form a link, a mention or
// HTML.
func inline(s string) string { return special.ReplaceAllString(inert(s), `\$0`) }

// The function inert escapes s for use inside HTML, where Markdown is not interpreted.
func inert(s string) string {
	s = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "@", "@<!-- -->", "$", "<span>$</span>", "://", ":<!-- -->//", "www.", "www<!-- -->.").Replace(Clean(s))
	s = emoji.ReplaceAllStringFunc(s, func(codes string) string { return strings.ReplaceAll(codes, ":", ":<!-- -->") })
	return issue.ReplaceAllString(s, "#<!-- -->$1")
}

// fenceFor returns more backticks than a text has in a row.
func fenceFor(text string, least int) string {
	for run := range strings.FieldsFuncSeq(text, func(r rune) bool { return r != '`' }) {
		least = max(least, len(run)+1)
	}
	return strings.Repeat("`", least)
}
