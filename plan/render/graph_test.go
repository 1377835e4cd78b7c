package render_test

import (
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/render"
)

func graphed(t *testing.T, format string, doc render.Document, places ...string) string {
	t.Helper()
	return rendered(t, func(w io.Writer) error { return render.Graph(w, format, doc, places) })
}

func TestGraph(t *testing.T) {
	for _, format := range render.GraphFormats() {
		golden(t, "unit-restart."+format, graphed(t, format, kept(t, unitRestart(t))))
		golden(t, "hostile-graph."+format, graphed(t, format, hostileDocument(t)))
		golden(t, "no-change."+format, graphed(t, format, kept(t, noChange(t))))
	}
	one := graphed(t, "dot", kept(t, unitRestart(t)), "wudang")
	if strings.Contains(one, "shaolin") || !strings.Contains(one, "-> n") {
		t.Errorf("of one host:\n%s", one)
	}
}

func TestOrderOfARollingUpdateIsExplained(t *testing.T) {
	doc := kept(t, upgrade(t))
	const reason = "the rolling update of API servers changes one member at a time"
	if n := strings.Count(graphed(t, "dot", doc), reason); n != 2 {
		t.Errorf("the graph has %d edges between three API servers", n)
	}
	e, ok := render.Explain(&doc, "wudang/staticpod:/etc/kubernetes/manifests/kube-apiserver.yaml")
	text := rendered(t, func(w io.Writer) error { return render.ExplanationText(w, doc, e, render.Options{}) })
	if !ok || !strings.Contains(text, "kube-apiserver.yaml on shaolin: "+reason) {
		t.Errorf("the explanation lacks the previous member:\n%s", text)
	}
}

// No text can break out of its quoted label.
func TestGraphIsInert(t *testing.T) {
	doc := hostileDocument(t)
	for _, text := range []string{`"]; x -> y; "`, `\`, `\" -> \N`, "a\nb", "</b><script>", "`x`", "#quot;", "&quot;", "end", `"); click n0 "javascript:x"`} {
		doc.Changes[0].Name, doc.Changes[0].Host = text, text
		for _, line := range strings.Split(graphed(t, "dot", doc), "\n") {
			inside := false
			for i := 0; i < len(line); i++ {
				switch {
				case inside && line[i] == '\\':
					i++
				case line[i] == '"':
					inside = !inside
				case !inside && strings.ContainsRune("`<\\", rune(line[i])):
					t.Errorf("%q: outside of a string: %s", text, line)
				}
			}
			if inside {
				t.Errorf("%q: a string does not end: %s", text, line)
			}
		}
		for _, line := range strings.Split(graphed(t, "mermaid", doc), "\n") {
			if n := strings.Count(line, `"`); n != 0 && n != 2 || strings.ContainsAny(line, "<`&\\") && !strings.Contains(line, "\\u") {
				t.Errorf("%q: %s", text, line)
			}
		}
	}
}

// Graphviz, if it is installed, accepts the output.
func TestGraphviz(t *testing.T) {
	path, err := exec.LookPath("dot")
	if err != nil {
		t.Skip("no Graphviz here")
	}
	for _, doc := range []render.Document{kept(t, unitRestart(t)), kept(t, upgrade(t)), hostileDocument(t)} {
		cmd := exec.Command(path, "-Tcanon")
		cmd.Stdin = strings.NewReader(graphed(t, "dot", doc))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	}
}
