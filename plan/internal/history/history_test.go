package history

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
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
		"someone else reverted":                 {[]string{"v=1", "v=2", "v=1"}, "v=2", []string{"v by 2"}},
	} {
		var log Log
		for i, text := range test.applied {
			var err error
			if log, err = Parse(log.Append(Apply{By: fmt.Sprint(i)}, settings(text), nothingPending).Format()); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		for _, u := range log.Undone(settings(test.inventory)) {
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
		log = log.Append(Apply{By: fmt.Sprint(i)}, all, nothingPending)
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
