package helm

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/internal/redact"
)

func TestOnlyGeneratedWordsAreMarked(t *testing.T) {
	for _, c := range [][3]string{
		{"abc", "def", "?"},
		{"url=https://a/b&id=YQ==\nB=1\nx", "url=https://a/b&id=YWI=\nB=1\ny", "url=https://a/b&id=?\nB=1\n?"},
		{"a b;c", "d e", "?"},
		{`{"id":"abc","open":true,"salt":"x y"}`, `{"id":"def","open":true,"salt":"z"}`, `{"id":"?","open":true,"salt":"?"}`},
		{"ca: -----BEGIN A-----\nsame line\nb\n-----END A-----\nc", "ca: -----BEGIN A-----\nsame line\n-----END A-----\nc", "ca: ?\nc"},
	} {
		if got := markGenerated(c[0], c[1], true); got != strings.ReplaceAll(c[2], "?", redact.Generated) || !matches(got, c[1]) {
			t.Errorf("%q: got %q", c, got)
		}
	}
}
