package probe

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"github.com/kinstall/kinstall/internal/english"
)

// ErrIncomplete means that the probe's output was truncated or mixed with other output. A retry may
// help.
var ErrIncomplete = errors.New("the host's answers are incomplete")

// maxLabel limits the header line of an answer, in bytes.
const maxLabel = 128

// The type answer is the host's response to one query. If failed is set, text is the error message.
type answer struct {
	failed bool
	text   []byte
}

// readFrames returns the answers between the BEGIN and END lines of the probe's output, by label.
// It ignores text before BEGIN, which a login shell may print. Any text after the END line is an
// error.
func readFrames(output []byte) (map[string]answer, error) {
	incomplete := func(format string, args ...any) error {
		return fmt.Errorf("%w: %s", ErrIncomplete, fmt.Sprintf(format, args...))
	}
	const begin = "BEGIN kinstall probe 1\n"
	rest := output
	if !bytes.HasPrefix(rest, []byte(begin)) {
		i := bytes.Index(rest, []byte("\n"+begin))
		if i < 0 {
			return nil, incomplete("the start marker is missing (%s)", excerpt(output))
		}
		rest = rest[i+1:]
	}
	rest = rest[len(begin):]
	answers := map[string]answer{}
	for {
		end := bytes.IndexByte(rest, '\n')
		if end < 0 || end > maxLabel {
			return nil, incomplete("no end marker after %s (%s)", english.Count(len(answers), "answer"), excerpt(rest))
		}
		words := bytes.Split(rest[:end], []byte(" "))
		rest = rest[end+1:]
		if len(words) == 2 && string(words[0]) == "END" {
			if n, err := number(words[1]); err != nil || n != len(answers) {
				return nil, incomplete("received %s, but the end marker counts %q", english.Count(len(answers), "answer"), words[1])
			}
			if len(rest) > 0 {
				return nil, incomplete("unexpected output after the end marker (%s)", excerpt(rest))
			}
			return answers, nil
		}
		if len(words) != 3 || (string(words[1]) != "ok" && string(words[1]) != "failed") {
			return nil, incomplete("answer %d has no label (%s)", len(answers), excerpt(bytes.Join(words, []byte(" "))))
		}
		label := string(words[0])
		length, err := number(words[2])
		if err != nil || length >= len(rest) || rest[length] != '\n' {
			return nil, incomplete("answer %s does not have its declared length %q", label, words[2])
		}
		if _, twice := answers[label]; twice {
			return nil, incomplete("answer %s was received twice", label)
		}
		answers[label] = answer{failed: string(words[1]) == "failed", text: rest[:length:length]}
		rest = rest[length+1:]
	}
}

// The function "number" reads a count or length as printf %d writes it.
func number(word []byte) (int, error) {
	if len(word) == 0 || len(word) > 12 || (len(word) > 1 && word[0] == '0') {
		return 0, strconv.ErrSyntax
	}
	for _, c := range word {
		if c < '0' || c > '9' {
			return 0, strconv.ErrSyntax
		}
	}
	return strconv.Atoi(string(word))
}

// excerpt shows the beginning of unexpected output.
func excerpt(text []byte) string {
	const most = 60
	if len(text) == 0 {
		return "no output"
	}
	if len(text) > most {
		return fmt.Sprintf("%q…", text[:most])
	}
	return fmt.Sprintf("%q", text)
}
