package schema

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// MaxSource is the maximum size of any file that this package reads, in bytes.
const MaxSource = 16 << 20

// ReadFile reads a local file, but stops after MaxSource+1 bytes, because the path could be an
// endless device such as /dev/zero. The extra byte lets callers detect that the file is too large.
func ReadFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, MaxSource+1))
}

// Parts returns the other files of the inventory NAME.hcl, which are NAME.d/*.hcl, sorted by name.
func Parts(path string) ([]string, error) {
	dir := strings.TrimSuffix(path, ".hcl") + ".d"
	if _, err := os.Lstat(dir); err != nil {
		return nil, nil //nolint:nilerr // it is optional; a broken link to it is an error below
	}
	entries, err := os.ReadDir(dir)
	var parts []string
	for _, entry := range entries {
		if name := entry.Name(); filepath.Ext(name) == ".hcl" && name[0] != '.' {
			parts = append(parts, filepath.Join(dir, name))
		}
	}
	return parts, err
}

// Parse reads and parses an HCL file. It returns nil if it reported an error.
func (d *Decoder) Parse(path string) *hclsyntax.Body {
	src, err := d.Read(path)
	if diag := Unreadable(path, src, err); diag != nil {
		if errors.Is(err, fs.ErrNotExist) {
			diag.Advise("To create an inventory, run `kinstall init`. To save a plan, run `kinstall plan -out`.")
		}
		d.Report(diag)
		return nil
	}
	d.Files[path] = &hcl.File{Bytes: src}
	if len(bytes.TrimSpace(src)) == 0 {
		d.Report(problem.InvalidFormat.At(StartOf(path).Ptr(), "The file is empty."))
		return nil
	}
	return d.ParseHCL(src, path)
}

// ParseHCL parses a source. If there are errors, it reports them and returns nil.
func (d *Decoder) ParseHCL(src []byte, path string) *hclsyntax.Body {
	src = plainText(src)
	diag := notText(src, path)
	if diag == nil {
		diag = tooDeep(src, path)
	}
	if diag != nil {
		d.Report(diag)
		return nil
	}
	file, diags := hclsyntax.ParseConfig(src, path, hcl.InitialPos)
	if file != nil {
		d.Files[path] = file
	}
	if diags.HasErrors() {
		at := StartOf(path)
		if what := otherFile(src); what != "" {
			d.Report(problem.InvalidFormat.At(&at, "This is %s, but a kinstall inventory is an HCL file.", what))
		} else if what := looksLike(src); what != "" {
			d.Report(problem.InvalidFormat.At(&at, "This looks like %s, not like HCL: %s", what, diags[0].Detail).Advise("`kinstall init` writes an example inventory."))
		} else if first := diags[0].Subject; first != nil && heredocWithBlanks.Match(src[min(first.Start.Byte, len(src)):]) {
			d.Report(problem.InvalidText.At(first, "There is whitespace after the heredoc's opening marker.").Advise("End the line directly after the marker."))
		} else {
			d.Diags = append(d.Diags, diags...)
		}
		return nil
	}
	return bodyOf(file)
}

var heredocWithBlanks = regexp.MustCompile(`^<<-?\w+[ \t]`)

// Unreadable takes the result of reading a file. It returns a problem if the read
// failed or the file is too large, and otherwise nil.
func Unreadable(path string, src []byte, err error) *problem.Problem {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return problem.FileUnreadable.At(nil, "%s does not exist.", path)
	case err != nil:
		return problem.FileUnreadable.At(nil, "%s.", readFailure(path, err))
	case len(src) > MaxSource:
		return problem.FileTooLarge.At(nil, "%s has more than %d MiB.", path, MaxSource>>20)
	}
	return nil
}

// readFailure formats a read error as "FILE: CAUSE". It omits the name of the system call, such as
// "open".
func readFailure(name string, err error) string {
	cause := err
	for errors.Unwrap(cause) != nil {
		cause = errors.Unwrap(cause)
	}
	return fmt.Sprintf("%s: %s", name, cause)
}

// plainText converts UTF-16 with a byte-order mark to UTF-8, and CR-only line endings to LF.
func plainText(src []byte) []byte {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(src, []byte("\xff\xfe")):
		order = binary.LittleEndian
	case bytes.HasPrefix(src, []byte("\xfe\xff")):
		order = binary.BigEndian
	}
	if order != nil && len(src)%2 == 0 {
		var units []uint16
		for pair := range slices.Chunk(src[2:], 2) {
			units = append(units, order.Uint16(pair))
		}
		src = []byte(string(utf16.Decode(units)))
	}
	if !bytes.Contains(src, []byte("\n")) {
		src = bytes.ReplaceAll(src, []byte("\r"), []byte("\n"))
	}
	return src
}

// notText returns an error for the first NUL byte or invalid UTF-8 byte in a file, or nil. Without
// this check, the HCL parser would report a separate error for every such byte.
func notText(src []byte, path string) *problem.Problem {
	if utf8.Valid(src) && !bytes.Contains(src, []byte{0}) {
		return nil
	}
	before := src[:bytes.IndexFunc(src, func(r rune) bool { return r == utf8.RuneError || r == 0 })]
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	at := hcl.Pos{Line: 1 + bytes.Count(before, []byte("\n")), Column: 1 + utf8.RuneCount(line), Byte: len(before)}
	return problem.InvalidFormat.At(&hcl.Range{Filename: path, Start: at, End: at}, "Line %d has a byte that is not UTF-8 text.", at.Line).Advise("Save it as UTF-8.")
}

// looksLike guesses the format of a file that is not valid HCL, from its first line that is neither
// blank nor a comment. It returns "JSON", "YAML", or "" if it can't tell.
func looksLike(src []byte) string {
	for line := range bytes.Lines(src) {
		line = bytes.TrimSpace(line)
		switch {
		case len(line) == 0 || line[0] == '#':
		case line[0] == '{' || line[0] == '[':
			return "JSON"
		case yamlLine.Match(line):
			return "YAML"
		default:
			return ""
		}
	}
	return ""
}

var yamlLine = regexp.MustCompile(`^(---|- |[A-Za-z_][A-Za-z0-9_.-]*:( |$))`)

func bodyOf(file *hcl.File) *hclsyntax.Body {
	body, ok := file.Body.(*hclsyntax.Body)
	if !ok {
		panic(fmt.Sprintf("inventory: hclsyntax parsed a %T", file.Body))
	}
	return body
}

// Limits on the nesting depth and on the number of operators in one expression. The HCL parser and
// evaluator are recursive, so larger expressions could overflow the stack.
const (
	maxDepth     = 100
	maxOperators = 2000
)

// tooDeep reports a source that could exhaust the stack of the parser or evaluator. The cause is
// deep nesting of brackets and templates, or a long chain of operators.
func tooDeep(src []byte, filename string) *problem.Problem {
	tokens, _ := hclsyntax.LexConfig(src, filename, hcl.InitialPos)
	depth, operators := 0, 0
	for _, token := range tokens {
		switch token.Type {
		case hclsyntax.TokenOBrace, hclsyntax.TokenOParen, hclsyntax.TokenTemplateInterp,
			hclsyntax.TokenTemplateControl, hclsyntax.TokenOQuote, hclsyntax.TokenOHeredoc:
			depth++
		case hclsyntax.TokenOBrack:
			depth++
			operators++
		case hclsyntax.TokenCBrace, hclsyntax.TokenCParen, hclsyntax.TokenCBrack,
			hclsyntax.TokenTemplateSeqEnd, hclsyntax.TokenCQuote, hclsyntax.TokenCHeredoc:
			depth--
		case hclsyntax.TokenComma:
			operators = 0
		case hclsyntax.TokenNewline:
			if depth <= 2 { // near the top level, a newline probably ends an attribute, so restart the count
				operators = 0
			}
		case hclsyntax.TokenBang, hclsyntax.TokenMinus, hclsyntax.TokenPlus, hclsyntax.TokenStar,
			hclsyntax.TokenSlash, hclsyntax.TokenPercent, hclsyntax.TokenQuestion, hclsyntax.TokenDot,
			hclsyntax.TokenAnd, hclsyntax.TokenOr, hclsyntax.TokenEqualOp, hclsyntax.TokenNotEqual,
			hclsyntax.TokenGreaterThan, hclsyntax.TokenLessThan,
			hclsyntax.TokenGreaterThanEq, hclsyntax.TokenLessThanEq:
			operators++
		}
		if depth > maxDepth {
			return problem.NestedTooDeep.At(token.Range.Ptr(), "Here %d brackets or templates are open.", depth)
		}
		if operators > maxOperators {
			return problem.NestedTooDeep.At(token.Range.Ptr(), "This expression has more than %d operators.", maxOperators)
		}
	}
	return nil
}
