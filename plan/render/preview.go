package render

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/resource"
)

// preview prints what a first installation puts on each host. Hosts that get the same share a section.
func (t *text) preview() {
	var order []string
	hosts := map[string][]string{}
	for _, s := range t.doc.sections() {
		gets := strings.Join(contents(s.entries), "\n")
		if hosts[gets] == nil {
			order = append(order, gets)
		}
		name := t.doc.called(s.host)
		if h := t.doc.host(s.host); h.Address != "" {
			name = fmt.Sprintf("%s (%s)", h.Name, h.Address)
		}
		hosts[gets] = append(hosts[gets], name)
	}
	for _, gets := range order {
		names := hosts[gets]
		if more := len(names) - shownPlaces/2; more > 1 {
			names = append(names[:shownPlaces/2], fmt.Sprintf("and %d more", more))
		}
		t.hanging(bold, "# ", "  ", strings.Join(names, ", "))
		for line := range strings.SplitSeq(gets, "\n") {
			t.hanging(plain, "  + ", spaces(bodyIndent), line)
		}
		t.line()
	}
	t.line(span{dim, "To see each resource and the content of each file, add -verbose."})
}

// contents names the resources that run or are installed, and counts the others.
func contents(entries []entry) (lines []string) {
	names, counts := map[string][]string{}, map[string]int{}
	for _, e := range entries {
		if e.gate != nil {
			continue
		}
		if label, name := previewName(e.ID); label != "" {
			names[label] = append(names[label], name)
		} else {
			counts[cmp.Or(previewNouns[e.ID.Kind()], "other resource")]++
		}
	}
	for _, label := range []string{"keys", "services", "static pods", "packages", "commands", "workloads", "Helm releases"} {
		if len(names[label]) > 0 {
			lines = append(lines, label+": "+strings.Join(slices.Compact(slices.Sorted(slices.Values(names[label]))), ", "))
		}
	}
	var counted []string
	for _, noun := range []string{"certificate", "file", "node", "other resource"} {
		if counts[noun] > 0 {
			counted = append(counted, english.Count(counts[noun], noun))
		}
	}
	if len(counted) > 0 {
		lines = append(lines, strings.Join(counted, ", "))
	}
	return lines
}

var previewNouns = map[resource.Kind]string{resource.KindCertificate: "certificate", resource.KindFile: "file", resource.KindLockFile: "file", resource.KindNode: "node"}

// previewName returns the list in which a preview names a resource, or "" if it only counts it.
func previewName(id resource.ID) (label, name string) {
	switch name = id.Name(); id.Kind() {
	case resource.KindAuthority:
		return "keys", name
	case resource.KindUnit:
		return "services", strings.TrimSuffix(name, ".service")
	case resource.KindStaticPod:
		return "static pods", strings.TrimSuffix(path.Base(name), ".yaml")
	case resource.KindPackage:
		return "packages", name
	case resource.KindCommand:
		return "commands", name
	case resource.KindRelease:
		return "Helm releases", name
	}
	if id.Kind() == resource.KindObject && strings.HasPrefix(name, "apps/") {
		return "workloads", path.Base(name)
	}
	return "", ""
}
