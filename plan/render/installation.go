package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// FirstInstallation reports whether all reachable hosts are new, which means that kinstall has not
// installed anything on them yet.
func (doc *Document) FirstInstallation() bool {
	return len(doc.Hosts) > 0 && !slices.ContainsFunc(doc.Hosts, func(h Host) bool { return !h.New && h.Error == "" })
}

// The method existing prints only the changes that modify or delete something that the hosts
// already have. A change that is identical on several hosts is printed once.
func (t *text) existing(sections []section) {
	var keys []string
	entries, hosts, created := map[string]entry{}, map[string][]string{}, false
	for _, s := range sections {
		if s.host == plan.Cluster && t.doc.Cluster.Error != "" {
			t.section(section{host: plan.Cluster})
		}
		for _, e := range s.entries {
			if e.gate != nil {
				continue
			}
			if t.folds(e.Change) {
				created = true
				continue
			}
			if e.Action == resource.Create && e.Text != nil {
				// The context lines of the diff differ between hosts. Show only the number of added
				// lines, so that the hosts can be grouped.
				if added, only := strings.CutPrefix(e.Text.After, e.Text.Before); only {
					e.Text, e.Brief = nil, []string{"appends " + english.Count(strings.Count(added, "\n"), "line")}
				}
			}
			key := fmt.Sprint(e.ID, e.Action, e.Fields, e.Text, e.Brief, e.Binary, e.Reasons)
			if hosts[key] == nil {
				keys, entries[key] = append(keys, key), e
			}
			hosts[key] = append(hosts[key], s.host)
		}
	}
	var titles []string
	groups := map[string][]entry{}
	for _, key := range keys {
		title := strings.Join(hosts[key], "\n")
		if groups[title] == nil {
			titles = append(titles, title)
		}
		groups[title] = append(groups[title], entries[key])
	}
	for _, title := range titles {
		t.line(span{bold, "# changes to existing settings on " + Clean(t.some(strings.Split(title, "\n")))})
		for _, e := range groups[title] {
			t.entry(e)
		}
		t.line()
	}
	if created {
		t.line(span{dim, "To list the new resources, run `kinstall plan` or add -verbose."})
	}
}
