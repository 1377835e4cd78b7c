package render

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"

	"github.com/kinstall/kinstall/plan/resource"
)

// contextLines is the number of context lines around each hunk, as in `diff -u`.
const contextLines = 3

// diffOf returns the unified diff from t.Before to t.After.
func diffOf(t *resource.Text) pageDiff {
	unified, err := udiff.ToUnifiedDiff("before", "after", t.Before, udiff.Lines(t.Before, t.After), contextLines)
	if err != nil { // not expected: the edits were computed from this text
		return pageDiff{Hunks: []pageHunk{{Lines: []string{`\(no diff: ` + Clean(err.Error()) + ")"}}}}
	}
	d := pageDiff{Hunks: []pageHunk{}}
	marks := map[udiff.OpKind]string{udiff.Delete: "-", udiff.Insert: "+", udiff.Equal: " "}
	for _, h := range unified.Hunks {
		hunk := pageHunk{From: max(h.FromLine, 1), To: max(h.ToLine, 1)}
		for _, l := range h.Lines {
			content, complete := strings.CutSuffix(l.Content, "\n")
			if l.Kind != udiff.Equal {
				content = showBlanks(content)
			}
			hunk.Lines = append(hunk.Lines, marks[l.Kind]+Clean(content))
			if !complete {
				hunk.Lines = append(hunk.Lines, `\no newline at the end of the file`)
			}
		}
		d.Hunks = append(d.Hunks, hunk)
	}
	return d
}

// diffLines formats a text change as the lines of a unified diff. The content is indented by
// bodyIndent, and the + and - signs are two columns to its left.
func diffLines(text *resource.Text) []span {
	if text == nil || text.Before == text.After {
		return nil
	}
	lines := ofFile(text.Name)
	styles := map[byte]style{'-': red, '+': green, ' ': plain, '\\': dim}
	for i, hunk := range diffOf(text).Hunks {
		if i > 0 || hunk.From > 1 {
			lines = append(lines, span{cyan, fmt.Sprintf("%s@@ line %d @@", spaces(bodyIndent-2), hunk.To)})
		}
		for _, l := range hunk.Lines {
			lines = append(lines, span{styles[l[0]], spaces(bodyIndent-2) + l[:1] + " " + l[1:]})
		}
	}
	return lines
}

// ofFile returns a heading with the file's path, to print above a diff. Some resources edit a file
// that their name does not mention, such as /etc/fstab. If name is not a path, ofFile returns nil.
func ofFile(name string) []span {
	if !strings.HasPrefix(name, "/") {
		return nil
	}
	return []span{{dim, spaces(bodyIndent) + Clean(name) + ":"}}
}

// binaryLines returns the line that replaces the diff of binary content.
func binaryLines(b *Binary) []span {
	if b == nil {
		return nil
	}
	return append(ofFile(b.Name), span{dim, fmt.Sprintf("%s(binary, %d bytes → %d bytes)", spaces(bodyIndent), b.Before, b.After)})
}

// showBlanks makes trailing spaces and tabs visible. They may be the only change, and the output
// would otherwise trim them.
func showBlanks(line string) string {
	text := strings.TrimRight(line, " \t")
	return text + blanks.Replace(line[len(text):])
}

var blanks = strings.NewReplacer(" ", "·", "\t", "⇥")

func isBinary(s string) bool { return strings.ContainsRune(s, 0) || !utf8.ValidString(s) }
