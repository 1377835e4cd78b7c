package render_test

import (
	"io"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/render"
)

func TestDestructiveChangesComeFirst(t *testing.T) {
	const want = "host-removal: hosts are removed from the cluster"
	doc := kept(t, departure(t))
	doc.Upgrade, doc.Problems = kept(t, upgrade(t)).Upgrade, nil
	if !doc.Risks[0].Destructive {
		t.Errorf("the first risk is %+v", doc.Risks[0])
	}
	for _, name := range render.FormatNames() {
		format, _ := render.Lookup(name)
		printed := rendered(t, func(w io.Writer) error { return format.Write(w, doc, render.Options{}) })
		if at := strings.Index(printed, want); at < 0 || at > strings.Index(printed, "deletes: ") {
			t.Errorf("%s does not list the removal before other risks", name)
		}
		if _, rest, _ := strings.Cut(printed, "\n\n"); format.Pages && !strings.HasPrefix(rest, "# risks\n  ! ") {
			t.Errorf("the destructive changes do not follow the summary:\n%s", printed)
		}
	}
	if printed := rendered(t, func(w io.Writer) error { return render.Reminder(w, doc, render.Options{}) }); !strings.Contains(printed, want) {
		t.Errorf("the reminder is %q", printed)
	}
	if printed := rendered(t, func(w io.Writer) error { return render.Reminder(w, kept(t, designExample(t)), render.Options{}) }); printed != "" {
		t.Errorf("the reminder of a harmless plan is %q", printed)
	}
}
