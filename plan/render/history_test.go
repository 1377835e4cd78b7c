package render_test

import (
	"io"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/render"
)

func TestOutdatedInventory(t *testing.T) {
	anna := render.Apply{By: "anna@laptop", Time: now, Inventory: "/home/anna/site/lab.hcl"}
	doc := kept(t, designExample(t))
	doc.History = &render.History{LastApply: anna}
	if printed := rendered(t, func(w io.Writer) error { return render.Text(w, doc, render.Options{}) }); strings.Contains(printed, "anna") {
		t.Errorf("a plan that undoes nothing mentions the last apply:\n%s", printed)
	}
	doc.History.Outdated = true
	doc.History.Undoes = []render.Undo{
		{Setting: "encryption", Applied: "(set)", Apply: anna},
		{Setting: `host "taishan"`, Planned: "(set)", Apply: anna},
		{Setting: "kubelet.settings.maxPods", Applied: "200", Planned: "110", Apply: anna},
		{Setting: `addon "db".objects`, Applied: "sha256:0123", Planned: "sha256:4567", Apply: anna},
	}
	golden(t, "outdated.txt", rendered(t, func(w io.Writer) error { return render.Text(w, doc, render.Options{Width: 80}) }))
	writers := map[string]func(io.Writer, render.Document, render.Options) error{"reminder": render.Reminder}
	for _, name := range render.FormatNames() {
		format, _ := render.Lookup(name)
		writers[name] = format.Write
	}
	for name, write := range writers {
		printed := rendered(t, func(w io.Writer) error { return write(w, doc, render.Options{}) })
		for _, want := range []string{"anna@", "2026-03-14", "kubelet.settings.maxPods"} {
			if !strings.Contains(printed, want) {
				t.Errorf("%s lacks %q", name, want)
			}
		}
	}
}
