package resource

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Block is a section of a file that other programs also write. The marker lines "# BEGIN kinstall
// NAME" and "# END kinstall NAME" enclose it.
type Block struct {
	Path    string
	Name    string
	Content string // whole lines, each with its newline
	// SHA256 is the digest of Content. LinesSHA256 also covers the marker lines. Both are
	// lower-case hex, or "" to compute them on demand.
	SHA256, LinesSHA256 string
}

func (b Block) ID() ID { return NewID(KindBlock, b.Path+"#"+b.Name) }

// WithDigests returns the block with its digests filled in, so that they are not computed again for
// each host.
func (b Block) WithDigests() Block {
	begin, end := b.Markers()
	b.SHA256, b.LinesSHA256 = SHA256([]byte(b.Content)), SHA256([]byte(begin+"\n"+b.Content+end+"\n"))
	return b
}

// Queries fetches the whole file, unless the block is already up to date.
func (b Block) Queries() []fact.Query {
	if b.LinesSHA256 == "" {
		b = b.WithDigests()
	}
	return []fact.Query{{Kind: fact.KindFile, Name: b.Path, Content: true, Block: true, WantSHA256: b.LinesSHA256}}
}

// Markers returns the lines that enclose the block, without newlines.
func (b Block) Markers() (begin, end string) {
	return "# BEGIN kinstall " + b.Name, "# END kinstall " + b.Name
}

// Splice takes a file's content and returns it with this block inserted. An existing block is
// replaced in place; otherwise the block is appended. If b.Content is empty, the block is removed.
// The rest of the file is unchanged.
func (b Block) Splice(content string) (string, error) {
	begin, end := b.Markers()
	before, _, after, found, err := cutBlock(content, begin, end)
	if err != nil {
		return "", fmt.Errorf("%s: %w", b.Path, err)
	}
	wanted := ""
	if b.Content != "" {
		wanted = begin + "\n" + b.Content + end + "\n"
	}
	if !found && wanted != "" && before != "" && before[len(before)-1] != '\n' {
		before += "\n"
	}
	return before + wanted + after, nil
}

func (b Block) Diff(facts fact.Set) (Change, error) {
	found, err := facts.File(b.Path)
	if err != nil {
		return Change{}, err
	}
	if found.Exists && found.Type != "file" {
		return Change{}, fmt.Errorf("%s: a %s, not a file", b.Path, found.Type)
	}
	if b.SHA256 == "" {
		b = b.WithDigests()
	}
	change := Change{
		Action:   NoOp,
		Evidence: found.SHA256,
		Record:   fact.Record{Files: map[string]string{b.Path + "#" + b.Name: b.SHA256}},
	}
	if found.BlockAsWanted {
		return change, nil
	}
	current := string(found.Content)
	want, err := b.Splice(current)
	if err != nil {
		return Change{}, err
	}
	begin, end := b.Markers()
	_, inside, _, had, err := cutBlock(current, begin, end)
	if err != nil {
		return Change{}, err
	}
	if want == current {
		return change, nil
	}
	change.Action = Update
	if !had {
		change.Action = Create
		if _, ok := recorded(facts, b.ID()); ok {
			change.because(Drift, "deleted on the host")
		}
	} else {
		change.Reasons = append(change.Reasons, cause(facts, b.ID(), b.Path+"#"+b.Name, b.SHA256, SHA256([]byte(inside))))
	}
	change.Text = &Text{Name: "content", Before: current, After: want}
	return change, nil
}

// cutBlock splits content at the two marker lines, which it omits from the results. A block without
// an end marker is an error, because guessing its end could delete lines that kinstall does not
// own.
func cutBlock(content, begin, end string) (before, inside, after string, found bool, err error) {
	const (
		outside = iota
		within
		beyond
	)
	state := outside
	var parts [3]strings.Builder
	for _, line := range strings.SplitAfter(content, "\n") {
		bare := strings.TrimRight(line, "\r\n")
		switch {
		case bare == begin && state == outside:
			state = within
		case bare == begin:
			return "", "", "", false, fmt.Errorf("the line %q occurs twice; remove one block by hand", begin)
		case bare == end && state == within:
			state = beyond
		case bare == end:
			return "", "", "", false, fmt.Errorf("the line %q has no matching BEGIN line; remove it by hand", end)
		default:
			parts[state].WriteString(line)
		}
	}
	if state == within {
		return "", "", "", false, fmt.Errorf("the line %q is missing after %q; add it by hand", end, begin)
	}
	return parts[outside].String(), parts[within].String(), parts[beyond].String(), state == beyond, nil
}
