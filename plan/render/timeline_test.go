package render

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// The test cases use this notation:
//   - a change: "HOST/NAME after HOST/NAME …"
//   - a health check: like a change, with "gate:" before the name
//   - a rolling update: "GROUP [PROGRAM] AT-ONCE: HOST/NAME[=down] …"
func TestTimeline(t *testing.T) {
	for _, c := range []struct {
		name            string
		groups, changes []string
		want            string // the steps in each time slot; "|" separates the slots
	}{
		{"nothing", nil, nil, ""},
		{"what needs no turn takes no time", nil, []string{"a/1", "a/2 after a/1"}, "a/1 a/2"},
		{"a gate has a moment", nil, []string{"a/1", "a/gate:g after a/1", "b/2 after a/gate:g", "a/3"}, "a/1 a/3 | a/gate:g | b/2"},
		{"one after the other", []string{"etcd - 1: a/e b/e c/e"}, []string{"a/e", "b/e", "c/e"}, "a/e | b/e | c/e"},
		{"the first alone, then batches", []string{"workers - 2: a/k b/k c/k d/k"}, []string{"a/k", "b/k", "c/k", "d/k"}, "a/k | b/k c/k | d/k"},
		{"what a turn needs is there before", []string{"etcd - 1: a/e b/e"}, []string{"a/1", "a/2 after a/1", "a/e after a/2", "b/e"}, "a/1 a/2 b/e | a/e"},
		{"what is down comes first, all together", []string{"etcd - 1: a/e b/e=down c/e=down"}, []string{"a/e", "b/e", "c/e"}, "b/e c/e | a/e"},
		{"one canary of a program", []string{"m kubelets 1: a/k", "w kubelets 2: b/k c/k"}, []string{"a/k", "b/k", "c/k"}, "a/k | b/k c/k"},
		{"groups of their own run beside each other", []string{"m - 1: a/k", "w - 2: b/k c/k"}, []string{"a/k", "b/k", "c/k"}, "a/k b/k | c/k"},
		{"a group waits for another", []string{"m - 1: a/k b/k", "w - 2: b/p c/p"}, []string{"a/k", "b/k", "b/p after a/gate:g", "c/p after a/gate:g", "a/gate:g after b/k a/k"},
			"a/k | b/k | a/gate:g | b/p | c/p"},
		{"a member twice, unknown ones, a circle", []string{"m - 0: a/k a/k x/y"}, []string{"a/k", "b/1 after b/2", "b/2 after b/1", "b/3 after z/z"}, "a/k b/3 | x/y | b/1 b/2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			doc := documentOf(c.groups, c.changes)
			line := timelineOf(&doc)
			moments := make([]string, line.moments)
			for _, r := range doc.Rollouts {
				for _, m := range r.Members {
					if id := plan.NewStepID(m.Host, m.ID); m.Host == "x" {
						moments[line.at[id]] += " " + string(id)
					}
				}
			}
			for _, s := range doc.sections() {
				for _, e := range s.entries {
					id := plan.NewStepID(e.Host, e.ID)
					moments[line.at[id]] += " " + string(id)
				}
			}
			for i := range moments {
				moments[i] = strings.ReplaceAll(strings.TrimSpace(moments[i]), "file:", "")
			}
			if diff := cmp.Diff(c.want, strings.Join(moments, " | ")); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func documentOf(groups, changes []string) Document {
	id := func(name string) (string, resource.ID) {
		host, of, _ := strings.Cut(name, "/")
		if !strings.Contains(of, ":") {
			of = "file:" + of
		}
		return host, resource.ID(of)
	}
	doc := Document{}
	for _, line := range groups {
		r := Rollout{}
		head, members, _ := strings.Cut(line, ": ")
		fmt.Sscan(head, &r.Group, &r.Program, &r.AtOnce)
		r.Program = strings.Trim(r.Program, "-")
		for _, name := range strings.Fields(members) {
			name, down := strings.CutSuffix(name, "=down")
			m := Member{Down: down}
			m.Host, m.ID = id(name)
			r.Members = append(r.Members, m)
		}
		doc.Rollouts = append(doc.Rollouts, r)
	}
	for _, line := range changes {
		name, after, _ := strings.Cut(line, " after ")
		host, of := id(name)
		var waits []plan.StepID
		for _, before := range strings.Fields(after) {
			host, of := id(before)
			waits = append(waits, plan.NewStepID(host, of))
		}
		if of.Kind() == resource.KindGate {
			doc.Gates = append(doc.Gates, Gate{Host: host, ID: of, After: waits, Position: len(doc.Changes)})
			continue
		}
		doc.Changes = append(doc.Changes, Change{Host: host, ID: of, Kind: string(of.Kind()), Name: of.Name(), After: waits, Change: resource.Change{Action: resource.Update}})
	}
	return doc
}
