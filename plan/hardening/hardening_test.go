package hardening_test

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/e2e/hardeningtest"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/inventory"
)

var update = flag.Bool("update", false, "rewrite the table in docs/reference/cis.md")

// TestCISRulesAreDocumented checks that the table in cis.md is up to date.
func TestCISRulesAreDocumented(t *testing.T) {
	const page, begin, end = "../../docs/reference/cis.md", "<!-- table of package hardening -->\n", "<!-- end of table -->\n"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(text), begin)
	_, after, there := strings.Cut(rest, end)
	if !ok || !there {
		t.Fatalf("%s has no lines %q and %q", page, begin, end)
	}
	want := before + begin + markdown() + end + after
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if want != string(text) {
		t.Errorf("%s has another table: go test ./plan/hardening -update", page)
	}
}

// markdown returns the rules as a table, followed by their notes.
func markdown() string {
	var b strings.Builder
	b.WriteString("| CIS | requirement | check | level |\n|---|---|---|---|\n")
	notes := []string{}
	for _, r := range hardening.Rules() {
		id := r.ID
		if id == "" {
			id = "–"
		}
		if r.Manual {
			id += " (manual)"
		}
		var where []string
		for _, t := range r.Tests {
			where = append(where, hardeningtest.Where(t)+expected(t))
		}
		level := "both"
		if r.Level == inventory.HardeningCIS {
			level = "`cis`"
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", id, r.Demand, strings.Join(where, "; "), level)
		if r.Note != "" {
			name := r.ID
			if name == "" {
				name = r.Demand
			}
			notes = append(notes, fmt.Sprintf("- **%s**: %s\n", name, r.Note))
		}
	}
	b.WriteString("\n## Notes\n\n" + strings.Join(notes, ""))
	return b.String()
}

// The function `expected` describes the required value, or returns "" if any value is accepted.
func expected(test any) string {
	is := hardening.Is{}
	switch t := test.(type) {
	case hardening.Flag:
		is = t.Is
	case hardening.Setting:
		is = t.Is
	case hardening.Authorizers:
		is = t.Is
	}
	if hardeningtest.Demand(is) == hardeningtest.Demand(hardening.Is{}) {
		return ""
	}
	return ": " + hardeningtest.Demand(is)
}

func TestRulesAreComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range hardening.Rules() {
		name := r.ID + r.Demand
		if seen[name] || r.Demand == "" || len(r.Tests) == 0 {
			t.Errorf("rule %q %q", r.ID, r.Demand)
		}
		if r.ID != "" && seen[r.ID] {
			t.Errorf("two rules %s", r.ID)
		}
		seen[name], seen[r.ID] = true, true
		if r.Level != inventory.HardeningBaseline && r.Level != inventory.HardeningCIS {
			t.Errorf("rule %s: level %q", r.ID, r.Level)
		}
	}
}

func TestPathPatternMatches(t *testing.T) {
	for _, tt := range []struct {
		pattern, file string
		want          bool
	}{
		{"/a/b", "/a/b", true},
		{"/a/b", "/a/bc", false},
		{"/a/", "/a", true},
		{"/a/", "/a/b/c", true},
		{"/a/", "/ab", false},
		{"/a/**/*.key", "/a/x.key", true},
		{"/a/**/*.key", "/a/b/x.key", true},
		{"/a/**/*.key", "/a/b/x.crt", false},
		{"/a/**/*.key", "/x.key", false},
	} {
		if got := (hardening.Files{Paths: []string{tt.pattern}}).Means(tt.file); got != tt.want {
			t.Errorf("%s, %s: %v", tt.pattern, tt.file, got)
		}
	}
}
