package render

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/status"
)

// The maximum numbers of findings and hosts in the text output. The JSON document has all of them.
const (
	mostFindings = 8
	mostHosts    = 16
)

// Status prints the health of a cluster as one page. The first line is "healthy" or the worst
// finding. The other findings follow, then a table of the hosts, and then a summary of each
// component.
func Status(w io.Writer, doc status.Document, o Options) error {
	t := &text{options: o}
	if doc.Well {
		t.line(span{green, "healthy"}, span{plain, ": " + Clean(clusterLine(doc))})
	}
	shown := doc.Findings[:min(len(doc.Findings), mostFindings)]
	for i, f := range shown {
		if f.CausedBy == nil {
			t.finding(f)
		}
		for _, consequence := range shown {
			if consequence.CausedBy != nil && *consequence.CausedBy == i {
				t.finding(consequence)
			}
		}
	}
	if more := len(doc.Findings) - mostFindings; more > 0 {
		t.line(span{plain, fmt.Sprintf("%sand %d more; -json lists them", spaces(findingColumn), more)})
	}
	for _, note := range doc.Notes {
		t.finding(status.Finding{Severity: "note", Text: note})
	}
	if !doc.Well {
		t.line()
		t.line(span{bold, Clean(clusterLine(doc))})
	}
	t.line()
	t.hosts(doc)
	t.line()
	t.parts(doc)
	_, err := w.Write(t.out.Bytes())
	return err
}

func clusterLine(doc status.Document) string {
	line := "cluster " + doc.Cluster
	if doc.Version != "" {
		line += ", Kubernetes " + doc.Version
	}
	line += ", " + english.Count(len(doc.Hosts), "host")
	if !doc.Time.IsZero() {
		line += doc.Time.Format(", 2006-01-02 15:04:05 UTC")
	}
	return line
}

// findingColumn is the column where the text of a finding starts.
const findingColumn = len("critical: ")

func (t *text) finding(f status.Finding) {
	style := yellow
	if f.Severity == status.Critical || f.Severity == status.Error {
		style = red
	}
	said := WithCode(f.Text, f.Code)
	if len(f.Hosts) > 0 {
		said = few(f.Hosts) + ": " + said
	}
	label, column := string(f.Severity)+":", findingColumn
	if f.CausedBy != nil {
		label, column = spaces(findingColumn)+label, 2*findingColumn
	}
	for _, line := range wrap(Clean(said), t.options.Width-column) {
		t.line(span{style, label}, span{plain, spaces(column-len(label)) + line})
		label = ""
	}
	if f.Hint != "" {
		t.hanging(plain, spaces(column)+"→ ", spaces(column+2), f.Hint)
	}
}

// The function few joins names and truncates a long list: "emei, wudang, shaolin and 4 more".
func few(names []string) string {
	const most = 3
	if len(names) <= most+1 {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// The method hosts prints the table of hosts. In a large cluster, it lists only the hosts that need
// attention.
func (t *text) hosts(doc status.Document) {
	shown := doc.Hosts
	if len(shown) > mostHosts {
		shown = slices.DeleteFunc(slices.Clone(shown), func(h status.Host) bool {
			return h.Error == "" && !h.New && h.Changes == 0 && h.RebootRequired == "" && (h.Node == nil || !h.Node.Cordoned) &&
				!slices.ContainsFunc(doc.Findings, func(f status.Finding) bool { return slices.Contains(f.Hosts, h.Name) })
		})
		shown = shown[:min(len(shown), mostHosts)]
	}
	name := len("host")
	for _, h := range shown {
		name = max(name, columns(h.Name))
	}
	row := func(host, clock, disk, changes, node string) {
		t.line(span{plain, fmt.Sprintf("%-*s  %9s  %-24s  %7s  %s", name, host, clock, disk, changes, node)})
	}
	if len(shown) > 0 {
		row("host", "clock", "fullest disk", "changes", "node")
	}
	for _, h := range shown {
		if h.Error != "" {
			t.line(span{plain, fmt.Sprintf("%-*s  ", name, h.Name)}, span{red, "unreachable"})
			continue
		}
		disk, node := "", ""
		if d := h.Disk; d != nil {
			disk = fmt.Sprintf("%3d %% of %s", d.Used, Clean(d.Path))
		}
		if h.New {
			node = "not installed"
		}
		if n := h.Node; n != nil {
			node = "Ready"
			if !n.Ready {
				node = "NotReady"
			} else if n.Trouble != "" {
				node, _, _ = strings.Cut(Clean(n.Trouble), ":")
			}
			if n.Cordoned {
				node += ", cordoned"
			}
		}
		if h.RebootRequired != "" {
			node = strings.TrimPrefix(node+", reboot required", ", ")
		}
		changes := fmt.Sprint(h.Changes)
		if len(doc.Unread) > 0 {
			changes = "?"
		}
		row(h.Name, fmt.Sprintf("%+.2f s", h.ClockAhead), disk, changes, node)
	}
	if rest := len(doc.Hosts) - len(shown); rest > 0 {
		t.line(span{plain, fmt.Sprintf("and %s; -json lists them", english.Count(rest, "more host"))})
	}
}

// The method parts prints a summary of each cluster component, usually in one line.
func (t *text) parts(doc status.Document) {
	const column = len("load balancer  ")
	part := func(name, said string) {
		t.hanging(plain, fmt.Sprintf("%-*s", column, name), spaces(column), said)
	}
	if e := doc.Etcd; e != nil && len(e.Members) > 0 {
		healthy := 0
		for _, m := range e.Members {
			if m.Healthy {
				healthy++
			}
		}
		leader := "no leader"
		if e.Leader != "" {
			leader = "leader " + e.Leader
		}
		part("etcd", fmt.Sprintf("%d of %d healthy, %s", healthy, len(e.Members), leader))
		part("etcd database", fmt.Sprintf("%s of %s, %s in use", status.Size(e.Size), status.Size(e.Quota), status.Size(e.InUse)))
	}
	if e := doc.Etcd; e != nil {
		part("backups", backupLine(e.Backups))
	}
	if api := doc.API; api != nil {
		part("API servers", fmt.Sprintf("%s ready, endpoint %s", readyOf(api.Servers), api.Endpoint))
		switch {
		case len(api.Balancers) > 0:
			part("load balancer", fmt.Sprintf("%s, %s ready", api.Balancer, readyOf(api.Balancers)))
		case api.Balancer == inventory.BalancerLocal:
			part("load balancer", "local, on each node")
		case api.Balancer != "":
			part("load balancer", api.Balancer)
		}
		if api.VirtualAddress != "" {
			holders := "an unknown host"
			if len(api.Holders) > 0 {
				holders = strings.Join(api.Holders, ", ")
			}
			part("virtual IP", fmt.Sprintf("%s, on %s", api.VirtualAddress, holders))
		}
	}
	name := "expires next"
	for _, e := range doc.Ends {
		said := e.Name
		if ca, ok := strings.CutPrefix(said, status.CAPrefix); ok {
			said = "CA " + ca
		}
		if e.Host != "" {
			said += " on " + e.Host
		}
		part(name, fmt.Sprintf("%s %s (renewed by %s)", e.Time.Format(time.DateOnly), said, renewers[e.RenewedBy]))
		name = ""
	}
	changes := "no changes"
	if doc.Changes > 0 {
		changes = english.Count(doc.Changes, "change")
	}
	if len(doc.Unread) > 0 {
		changes = "not compared"
	} else if slices.ContainsFunc(doc.Findings, func(f status.Finding) bool { return f.Code == "api-down" || f.Code == "api-unknown" }) {
		changes = "unknown without the API" // each object would count as a change
	} else if slices.ContainsFunc(doc.Hosts, func(h status.Host) bool { return h.Error != "" }) {
		changes += " on the reachable hosts"
	}
	if doc.Problems > 0 {
		changes += ", blocked by " + english.Count(doc.Problems, "problem")
	}
	part("plan", changes)
}

func backupLine(b status.Backups) string {
	switch {
	case b.Off:
		return "off"
	case b.Newest == nil:
		return "none found"
	}
	return fmt.Sprintf("%s on %s, %s", b.Newest.Time.Format("2006-01-02 15:04 UTC"), b.Newest.Host, status.Size(b.Newest.Size))
}

func readyOf(servers []status.Server) string {
	ready, unknown := 0, 0
	for _, s := range servers {
		if s.Ready {
			ready++
		} else if s.Unknown {
			unknown++
		}
	}
	if unknown > 0 {
		return fmt.Sprintf("%d unknown, %d of %d", unknown, ready, len(servers))
	}
	return fmt.Sprintf("%d of %d", ready, len(servers))
}

// renewers maps status.End.RenewedBy to its display text.
var renewers = map[string]string{"apply": "an apply", "host": "its host", "kubelet": "its kubelet", "operator": "you"}
