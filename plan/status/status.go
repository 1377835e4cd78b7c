// Package status judges how a cluster is: what is wrong, worst first, and how each
// part stands. It is pure: a Document follows from a plan's Delta and from what the
// checks found that Checks names, and nothing is asked here.
package status

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// FormatVersion of the JSON document, to be read as that of a plan.
const FormatVersion = "1.2"

// Document is how a cluster is, as readers see it. Text from hosts is in it as it came.
type Document struct {
	FormatVersion string `json:"format_version"`
	Cluster       string `json:"cluster"`
	Version       string `json:"version,omitempty"` // of Kubernetes, by the inventory
	// Time of the operator's machine when the hosts were asked; none if none answered.
	Time     time.Time `json:"time,omitzero"`
	Well     bool      `json:"well"`
	Findings []Finding `json:"findings"` // what is wrong, worst first
	Hosts    []Host    `json:"hosts"`    // in inventory order
	Etcd     *Etcd     `json:"etcd,omitempty"`
	API      *API      `json:"api,omitempty"`
	Ends     []End     `json:"ends"` // the next to end of what each renews, soonest first
	Changes  int       `json:"changes"`
	// Problems are what keeps the changes from being applied.
	Problems int `json:"problems"`
	// Notes are what should be known of a cluster that may be well all the same.
	Notes []string `json:"notes,omitempty"`
}

// Severity says how bad something is.
type Severity string

// The severities, worst first.
const (
	Critical Severity = "critical" // the cluster can't be used
	Error    Severity = "error"    // something does not work, others do without it
	Unknown  Severity = "unknown"  // a check could not run
	Warning  Severity = "warning"  // it works, and may soon not
)

var severities = []Severity{Critical, Error, Unknown, Warning}

// Finding is something that is wrong.
type Finding struct {
	Severity Severity `json:"severity"`
	Hosts    []string `json:"hosts,omitempty"` // that have it; none: the cluster
	Text     string   `json:"text"`
	Hint     string   `json:"hint,omitempty"` // what to do about it
}

// Host is one host of the inventory.
type Host struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Error is why it can't be reached; of the rest only the node is then known.
	Error string `json:"error,omitempty"`
	New   bool   `json:"new,omitempty"` // nothing is installed there yet
	// ClockAhead is by how many seconds its clock is ahead of the operator's.
	ClockAhead float64 `json:"clock_ahead"`
	Disk       *Disk   `json:"disk,omitempty"`
	Changes    int     `json:"changes"` // that a plan has for it
	Node       *Node   `json:"node,omitempty"`
}

// Disk is the fullest file system of those that kinstall writes to.
type Disk struct {
	Path string `json:"path"`
	Used int    `json:"used"` // percent
	Free int64  `json:"free"` // bytes
}

// Node is what the API says of a host.
type Node struct {
	Ready bool `json:"ready"`
	// Trouble is why it is not ready, or what it is short of.
	Trouble  string `json:"trouble,omitempty"`
	Cordoned bool   `json:"cordoned,omitempty"`
}

// End is when a certificate or an authority ends.
type End struct {
	Name string    `json:"name"`           // "apiserver.crt", "authority etcd"
	Host string    `json:"host,omitempty"` // none of an authority
	Time time.Time `json:"time"`
	// RenewedBy is who renews it: apply, kubelet or operator.
	RenewedBy string `json:"renewed_by"`
}

// Unreachable reports whether a host can't be reached.
func (doc *Document) Unreachable() bool {
	return slices.ContainsFunc(doc.Hosts, func(h Host) bool { return h.Error != "" })
}

// judge gathers a document.
type judge struct {
	*plan.Delta
	inventory *inventory.Inventory
	failed    map[resource.Check]error
	doc       Document
	programs  map[process]trouble // what should run and is in trouble
}

// New judges a cluster by the difference between what should be and what was observed,
// and by those of its Checks that failed.
func New(d *plan.Delta, failed map[resource.Check]error) Document {
	inv := d.Plan.Inventory
	j := &judge{Delta: d, inventory: inv, failed: failed, programs: programsInTrouble(d)}
	j.doc = Document{
		FormatVersion: FormatVersion, Cluster: inv.Cluster.Name, Findings: []Finding{}, Hosts: []Host{}, Ends: []End{},
		Changes: d.Summary().Changes() + len(d.Later), Problems: len(d.Problems),
	}
	if inv.Kubernetes() {
		j.doc.Version = inv.Cluster.Version
	}
	if now, ok := d.Now(); ok {
		j.doc.Time = now.UTC().Truncate(time.Second)
	}
	j.hosts()
	if len(d.Unreachable) == 0 && !slices.ContainsFunc(j.doc.Hosts, func(h Host) bool { return !h.New }) {
		j.find(Critical, "", "nothing is installed yet", "`kinstall apply "+inv.Path+"` does that")
	} else {
		if !j.etcdUnknown() {
			j.etcd()
		}
		j.backups()
		j.api()
		j.health()
		j.nodes()
		j.addons()
		j.otherPrograms()
		j.ends()
		for _, p := range j.IdlePolicies() {
			j.doc.Notes = append(j.doc.Notes, p.Summary)
		}
	}
	slices.SortStableFunc(j.doc.Findings, func(a, b Finding) int {
		return cmp.Compare(slices.Index(severities, a.Severity), slices.Index(severities, b.Severity))
	})
	j.doc.Well = len(j.doc.Findings) == 0
	return j.doc
}

// find adds a finding; what several hosts have alike is one.
func (j *judge) find(severity Severity, host, text, hint string) {
	if host == plan.Operator || host == plan.Cluster {
		host = ""
	}
	for i := range j.doc.Findings {
		if f := &j.doc.Findings[i]; host != "" && len(f.Hosts) > 0 && f.Severity == severity && f.Text == text && f.Hint == hint {
			f.Hosts = append(f.Hosts, host)
			return
		}
	}
	f := Finding{Severity: severity, Text: text, Hint: hint}
	if host != "" {
		f.Hosts = []string{host}
	}
	j.doc.Findings = append(j.doc.Findings, f)
}

// installed reports whether a host was reached, and kinstall has been at work there.
func (j *judge) installed(host string) bool { return installed(j.Delta, host) }

func installed(d *plan.Delta, host string) bool {
	return d.Unreachable[host] == nil && len(d.Observed.Facts(host).Host.State.Resources) > 0
}

// hintOf is the advice that comes with an error, "" for none.
func hintOf(err error) string {
	var adviser interface{ Hint() string }
	if errors.As(err, &adviser) {
		return adviser.Hint()
	}
	return ""
}

// because appends a cause to a text, without the words it begins with.
func because(text, cause string, but ...string) string {
	for _, words := range but {
		cause = strings.TrimPrefix(cause, words)
	}
	if cause == "" {
		return text
	}
	return text + ": " + cause
}
