package history

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

// The function `settings` parses a text such as "a=1 b=2" into a map.
func settings(text string) map[string]string {
	all := map[string]string{}
	for word := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(word, "=")
		all[name] = value
	}
	return all
}

func nothingPending(string) bool { return false }

func TestUndoneChanges(t *testing.T) {
	for name, test := range map[string]struct {
		applied   []string
		inventory string
		want      []string // the undone changes, each as "SETTING by N", where N is an index into applied
	}{
		"no history":                            {nil, "v=1", nil},
		"the same inventory":                    {[]string{"v=1", "v=2"}, "v=2", nil},
		"a new value":                           {[]string{"v=1", "v=2"}, "v=3", nil},
		"a new setting":                         {[]string{"v=1", "v=2"}, "v=2 w=1", nil},
		"removing an original setting":          {[]string{"v=1 w=1", "v=2 w=1"}, "v=2", nil},
		"editing a block that was just added":   {[]string{"", "h=x h.label=1"}, "h=x", nil},
		"removing a block that was added early": {[]string{"v=1", "v=1 h=x", "v=2 h=x"}, "v=2", nil},
		"an old value":                          {[]string{"v=1", "v=2"}, "v=1", []string{"v by 1"}},
		"a much older value":                    {[]string{"v=1", "v=2", "v=3"}, "v=1", []string{"v by 2"}},
		"a missing block":                       {[]string{"", "h=x h.address=1"}, "", []string{"h by 1"}},
		"a removed block":                       {[]string{"h=x h.address=1", ""}, "h=x h.address=1", []string{"h by 1"}},
		"two missed applies":                    {[]string{"v=1", "v=2", "v=2 h=x"}, "v=1", []string{"h by 2", "v by 1"}},
		"outdated with a new setting":           {[]string{"v=1", "v=2"}, "v=1 w=1", []string{"v by 1"}},
		"outdated with a conflicting value":     {[]string{"v=1", "v=1 h=x", "v=2 h=x"}, "v=3", []string{"h by 1", "v by 2"}},
		"a later apply changed no setting":      {[]string{"v=1", "v=2", "v=2"}, "v=1", []string{"v by 1"}},
		"a later apply restored an old value":   {[]string{"v=1", "v=2", "v=2 h=x", "v=1 h=x"}, "v=1", []string{"h by 2"}},
		"after a deliberate revert":             {[]string{"v=1", "v=2", "v=1"}, "v=1 w=1", nil},
		"a secret was recorded later":           {[]string{"v=1 s=(set)", "v=2 s=(set)", "v=2 s=sha256:0123"}, "v=1 s=sha256:0123", []string{"v by 1"}},
		"an old secret":                         {[]string{"s=sha256:0123", "s=sha256:4567"}, "s=sha256:0123", []string{"s by 1"}},
		"someone else reverted":                 {[]string{"v=1", "v=2", "v=1"}, "v=2", []string{"v by 2"}},
	} {
		var log Log
		for i, text := range test.applied {
			var err error
			if log, err = Parse(log.Append(Apply{By: fmt.Sprint(i)}, settings(text), fact.Checkout{}, nothingPending).Format()); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		for _, u := range log.Undone(settings(test.inventory), fact.Checkout{}) {
			got = append(got, u.Setting+" by "+u.Apply.By)
		}
		if diff := cmp.Diff(test.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestLogIsBounded(t *testing.T) {
	var log Log
	for i := range maxApplies + 2 {
		all := map[string]string{}
		for j := range 100 {
			all[fmt.Sprint(j)] = fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i, j)))
		}
		log = log.Append(Apply{By: fmt.Sprint(i)}, all, fact.Checkout{}, nothingPending)
	}
	file := log.Format()
	stored, err := Parse(file)
	if err != nil {
		t.Fatal(err)
	}
	if last := stored.Applies[len(stored.Applies)-1]; len(log.Applies) != maxApplies || len(file) > maxFileSize || last.By != fmt.Sprint(maxApplies+1) {
		t.Errorf("%d applies in %d bytes, the last by %s", len(log.Applies), len(file), last.By)
	}
}

func TestParseRejectsLogsThatCannotRoundTrip(t *testing.T) {
	for _, text := range []string{`{"version": 2}`, `{"version": 1, "applies": [{"time": "2026-01-01T00:00:00+24:00"}]}`, `{"version": 1`} {
		var file bytes.Buffer
		w := gzip.NewWriter(&file)
		_, _ = w.Write([]byte(text))
		_ = w.Close()
		if _, err := Parse(file.Bytes()); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestDeliberateReverts(t *testing.T) {
	applied := time.Date(2026, 3, 14, 9, 0, 0, 0, time.UTC)
	// at describes a fresh checkout in the same path. Its argument lists the commits, HEAD first. A
	// trailing + marks uncommitted changes.
	at := func(commits string) fact.Checkout {
		c := fact.Checkout{By: "ci@runner", Inventory: "/site/i.hcl", Edited: applied.Add(time.Hour), Ancestors: map[string]bool{}}
		commits, c.Modified = strings.CutSuffix(commits, "+")
		for i, commit := range strings.Fields(commits) {
			if c.Ancestors[commit] = i > 0; i == 0 {
				c.Commit = commit
			}
		}
		return c
	}
	elsewhere := func(c fact.Checkout) fact.Checkout { c.Inventory = "/old/i.hcl"; return c }
	restored := at("")
	restored.Edited = applied.Add(-time.Hour)
	type run struct {
		settings string
		from     fact.Checkout
		partial  bool
	}
	first := run{settings: "v=1", from: at("a")}
	for name, test := range map[string]struct {
		applied    []run
		now        run
		deliberate bool
	}{
		"git revert":                         {[]run{first, {"v=2", at("b a"), false}}, run{"v=1", elsewhere(at("c b a")), false}, true},
		"an old commit in the same path":     {[]run{first, {"v=2", at("b a"), false}}, first, false},
		"another branch":                     {[]run{first, {"v=2", at("b a"), false}}, run{"v=1", at("c a"), false}, false},
		"an edit of the applied commit":      {[]run{first, {"v=2", at("b a"), false}}, run{"v=1", elsewhere(at("b a+")), false}, true},
		"a forgotten variable":               {[]run{first, {"v=2", at("a"), false}}, first, false},
		"a colleague did not commit":         {[]run{first, {"v=2", elsewhere(at("a+")), false}}, run{"v=1", at("c a"), false}, false},
		"the colleague committed later":      {[]run{first, {"v=2", elsewhere(at("a+")), false}, {"v=2", at("b a"), false}}, run{"v=1", at("c b a"), false}, true},
		"an interrupted revert is resumed":   {[]run{first, {"v=2", elsewhere(at("a+")), false}, {"v=2", at("b a"), false}, {"v=1", at("c b a"), true}}, run{"v=1", at("c b a"), false}, true},
		"an outdated apply was interrupted":  {[]run{first, {"v=2", at("b a"), false}, {"v=1", at("c a"), true}}, run{"v=1", at("d c a"), false}, false},
		"the same edit as in a later apply":  {[]run{first, {"v=1 h=x", at("b a"), false}, {"v=2 h=x", at("c b a"), false}}, run{"v=2", at("d a"), false}, false},
		"an apply of an earlier version":     {[]run{first, {"v=2", at(""), false}}, first, false},
		"without git, edited in place":       {[]run{{"v=1", at(""), false}, {"v=2", at(""), false}}, run{"v=1", at(""), false}, true},
		"without git, a copy":                {[]run{{"v=1", at(""), false}, {"v=2", at(""), false}}, run{"v=1", elsewhere(at("")), false}, false},
		"without git, old files in the path": {[]run{{"v=1", at(""), false}, {"v=2", at(""), false}}, run{"v=1", restored, false}, false},
	} {
		var log Log
		for _, r := range test.applied {
			apply := Apply{By: r.from.By, Inventory: r.from.Inventory, Time: applied, Partial: r.partial}
			log = log.Append(apply, settings(r.settings), r.from, func(string) bool { return r.partial })
		}
		undone := log.Undone(settings(test.now.settings), test.now.from)
		if len(undone) == 0 || slices.ContainsFunc(undone, func(u Undo) bool { return u.Deliberate != test.deliberate }) {
			t.Errorf("%s: %+v", name, undone)
		}
	}
}
