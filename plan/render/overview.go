package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// shownPlaces is the maximum number of rows in the overview table without -verbose. A list of host
// names within a sentence is cut after shownPlaces/2 names.
const shownPlaces = 16

// Risk is a possible harmful effect of the plan.
type Risk struct {
	// Kind classifies the risk. A destructive change is data-loss, decryption, host-removal,
	// credential-invalidation, api-outage or disruption. Any other risk is trust, upgrade, quorum, host,
	// restarts, deletes, connection or history.
	Kind string `json:"kind"`
	// Code names the risk more exactly, as in plan.Problem. It equals Kind if Kind has only one type
	// of risk.
	Code string `json:"code,omitempty"`
	// Destructive marks the risks that come first and are repeated above the confirmation prompt.
	Destructive bool     `json:"destructive,omitempty"`
	Text        string   `json:"text"`            // the beginning of a sentence, such as "restarts: nginx.service"
	Hosts       []string `json:"hosts,omitempty"` // the affected hosts, named as in a change; absent if the risk is not listed by host
	Rest        string   `json:"rest,omitempty"`  // the rest of the sentence, after the hosts
	Hint        string   `json:"hint,omitempty"`  // how to avoid a destructive change or prepare for it
}

const cutOffRisk = "may interrupt SSH: a host rolls back the changes marked (auto-rollback) unless kinstall can reconnect"

// risksOf returns the risks of a delta, destructive ones first.
func risksOf(d *plan.Delta) []Risk {
	risks := destructiveRisks(d)
	if u := d.Upgrade; u != nil {
		for _, text := range u.Risks {
			risks = append(risks, Risk{Kind: "upgrade", Code: "upgrade", Text: text})
		}
	}
	for _, members := range []string{quorum(d), members(d)} {
		if members != "" {
			risks = append(risks, Risk{Kind: "quorum", Code: "quorum", Text: members})
		}
	}
	for _, r := range d.Risks {
		place := "host " + r.Host
		if r.Host == plan.Cluster {
			place = "cluster"
		}
		risks = append(risks, Risk{Kind: "host", Code: r.Code, Text: place + ": " + r.Summary, Hint: r.Hint})
	}
	restarts, deleted, reverting := map[string]map[string]bool{}, map[string]bool{}, map[string]bool{}
	deletions := 0
	for _, item := range d.Items {
		host := item.Step.Host
		switch {
		case item.Change.Restarts(item.Step.Resource.ID()):
			name := item.Step.Resource.ID().Name()
			if restarts[name] == nil {
				restarts[name] = map[string]bool{}
			}
			restarts[name][host] = true
		case item.Change.Action == resource.Delete:
			deletions++
			deleted[host] = true
		}
		if item.RevertsItself() {
			reverting[host] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(restarts)) {
		risks = append(risks, Risk{Kind: "restarts", Code: "restarts", Text: "restarts: " + name, Hosts: placesOf(d, restarts[name])})
	}
	if deletions > 0 {
		risks = append(risks, Risk{Kind: "deletes", Code: "deletes", Text: fmt.Sprintf("deletes: %d", deletions), Hosts: placesOf(d, deleted)})
	}
	if len(reverting) > 0 {
		risks = append(risks, Risk{Kind: "connection", Code: "connection", Text: "connection: changes", Hosts: placesOf(d, reverting), Rest: cutOffRisk})
	}
	return risks
}

func (t *text) risks() {
	if len(t.doc.Risks) == 0 {
		return
	}
	t.line(span{bold, "# risks"})
	for _, risk := range t.doc.Risks {
		if risk.Destructive {
			t.message(t.risk(risk))
			t.hint(risk.Hint)
			continue
		}
		t.hanging(yellow, "  ", spaces(bodyIndent), t.risk(risk))
		if risk.Code == plan.CodePublicPorts {
			t.hint(risk.Hint)
		}
	}
	t.line()
}

// risk formats a risk as a sentence.
func (t *text) risk(r Risk) string {
	line := r.Text
	if len(r.Hosts) > 0 {
		line += " on " + t.some(r.Hosts)
	}
	if r.Rest != "" {
		line += " " + r.Rest
	}
	return r.withCode(line)
}

// withCode adds the risk's code to its text, unless the code only repeats the kind.
func (r Risk) withCode(text string) string {
	if r.Code == r.Kind {
		return text
	}
	return WithCode(text, r.Code)
}

// The function quorum returns a warning that states how many running etcd members a rolling update
// changes. It returns "" if the plan changes no running member.
func quorum(d *plan.Delta) string {
	touched := map[string]bool{}
	for _, r := range rolloutsOf(d) {
		if r.Group == "etcd" {
			for _, m := range r.Members {
				touched[m.Host] = true
			}
		}
	}
	members := len(d.Plan.Inventory.With(inventory.RoleEtcd))
	if len(touched) == 0 || members == 0 {
		return ""
	}
	text := fmt.Sprintf("quorum: %d of %s changed, one at a time", len(touched), english.Count(members, "etcd member"))
	if members > 1 && d.Plan.Inventory.Kubernetes() {
		text += "; API servers pause for up to 3 s before the leader restarts"
	}
	return text
}

// The function members returns a warning that names the etcd members that join or leave the
// cluster. It returns "" if the membership does not change.
func members(d *plan.Delta) string {
	var joins, leaves []string
	for _, item := range d.Items {
		if !item.Change.Changes() {
			continue
		}
		switch r := item.Step.Resource.(type) {
		case resource.EtcdVoter:
			joins = append(joins, r.Entry.String())
		case resource.EtcdRemoval:
			leaves = append(leaves, r.Entry.String())
		}
	}
	var parts []string
	for _, part := range []struct {
		names     []string
		one, more string
	}{{leaves, "leaves", "leave"}, {joins, "joins", "join"}} {
		verb := part.more
		switch {
		case len(part.names) == 0:
			continue
		case len(part.names) == 1:
			verb = part.one
		}
		parts = append(parts, strings.Join(part.names, ", ")+" "+verb)
	}
	if len(parts) == 0 {
		return ""
	}
	return "quorum: etcd members change one at a time: " + strings.Join(parts, " and ")
}

// The method some joins host names, and truncates a long list unless Verbose is set.
func (t *text) some(hosts []string) string {
	names := make([]string, len(hosts))
	for i, host := range hosts {
		names[i] = strings.Trim(host, "()")
	}
	if n := len(names) - shownPlaces/2; n > 0 && !t.options.Verbose {
		return strings.Join(names[:shownPlaces/2], ", ") + fmt.Sprintf(" and %d more", n)
	}
	return strings.Join(names, ", ")
}

// overview prints a table of change counts per host. It prints nothing for a single row, which
// would repeat the summary.
func (t *text) overview(sections []section) {
	type row struct {
		name   string
		counts [6]int
	}
	heads := [6]string{"create", "change", "delete", "restart", "check", "later"}
	var total [6]int
	var rows []row
	width := 0
	for _, s := range sections {
		r := row{name: t.doc.title(s.host)}
		if len(s.others) > 0 {
			r.name = fmt.Sprintf("%s and %d more, each", Clean(s.host), len(s.others))
		}
		for _, e := range s.entries {
			if column := signOf(e.Action).column; column >= 0 {
				r.counts[column] += 1 + e.more
				total[column]++
			}
			if e.restartsPod() {
				r.counts[signOf(resource.Restart).column]++
			}
		}
		if r.counts == [6]int{} {
			continue // the section has health checks but no changes
		}
		rows = append(rows, r)
		width = max(width, columns(r.name))
	}
	if len(rows) < 2 {
		return
	}
	rest := 0
	if n := len(rows) - shownPlaces; n > 1 && !t.options.Verbose {
		// Keep the first and last rows, which are the local machine and the cluster.
		rest = n
		rows = append(slices.Clone(rows[:shownPlaces-1]), rows[len(rows)-1])
	}
	line := func(style style, name string, cell func(i int) string) {
		var b strings.Builder
		fmt.Fprintf(&b, "%-*s", width+2, name)
		for i, head := range heads {
			if i < 4 || total[i] > 0 {
				fmt.Fprintf(&b, "%*s", len(head)+2, cell(i))
			}
		}
		t.line(span{style, b.String()})
	}
	line(bold, "# changes", func(i int) string { return heads[i] })
	for i, r := range rows {
		if rest > 0 && i == len(rows)-1 {
			t.line(span{dim, fmt.Sprintf("  (%d more; -verbose lists them)", rest)})
		}
		line(plain, "  "+r.name, func(i int) string { return fmt.Sprint(r.counts[i]) })
	}
	t.line()
}
