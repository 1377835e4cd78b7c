package helm

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"
)

func TestKeepFields(t *testing.T) {
	decode := func(text string) (object map[string]any) {
		if err := yaml.Unmarshal([]byte(text), &object); err != nil {
			t.Fatal(err)
		}
		return object
	}
	for _, c := range []struct{ path, want, live, result string }{
		{"a b", "{a: {b: 1, c: 1}}", "{a: {b: 2, c: 2}}", "{a: {b: 2, c: 1}}"},
		{"a b", "{a: {b: 1, c: 1}}", "{a: {}}", "{a: {c: 1}}"},
		{"a b", "{c: 1}", "{a: {b: 2, d: 2}}", "{c: 1, a: {b: 2}}"},
		{"a b", "{a: text}", "{}", "{a: text}"},
		{"a *", "{a: {b: 1}}", "{a: {c: 2}}", "{a: {c: 2}}"},
		{"l * v", "{l: [{name: a, v: 1}, {name: new, v: 1}]}", "{l: [{name: b, v: 3}, {name: a, v: 2}]}", "{l: [{name: a, v: 2}, {name: new, v: 1}]}"},
		{"l b v", "{l: [{name: a, v: 1}, {name: b, v: 1}]}", "{l: [{name: a, v: 2}, {name: b, v: 2}]}", "{l: [{name: a, v: 1}, {name: b, v: 2}]}"},
		{"l 1", "{l: [1, 1]}", "{l: [2, 2]}", "{l: [1, 2]}"},
		{"data a", "{kind: Secret, stringData: {a: new, b: new}}", "{data: {a: b2xk}}", "{kind: Secret, stringData: {b: new}, data: {a: b2xk}}"},
	} {
		want := decode(c.want)
		if diff := cmp.Diff(decode(c.result), KeepFields(want, decode(c.live), [][]string{strings.Fields(c.path)})); diff != "" || !cmp.Equal(want, decode(c.want)) {
			t.Errorf("%+v: the argument is now %v, and the result differs (-want +got):\n%s", c, want, diff)
		}
	}
}
