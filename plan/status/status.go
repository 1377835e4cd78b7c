// Package status evaluates the health of a cluster. It lists the problems that it finds, worst
// first, and the state of each component. The package does no I/O: it builds a Document from a
// plan.Delta and the results of the health checks that Checks lists.
package status

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// FormatVersion is the version of the JSON document. The rules of render.FormatVersion apply.
const FormatVersion = "1.8"

// Document is the status of a cluster. Text from hosts is included without escaping.
type Document struct {
	FormatVersion string `json:"format_version"`
	Cluster       string `json:"cluster"`
	Version       string `json:"version,omitempty"` // the Kubernetes version in the inventory
	// Time is when the hosts were queried, by the local clock. It is absent if no host responded.
	Time     time.Time `json:"time,omitzero"`
	Well     bool      `json:"well"`
	Findings []Finding `json:"findings"` // the problems found, worst first
	Hosts    []Host    `json:"hosts"`    // in inventory order
	Etcd     *Etcd     `json:"etcd,omitempty"`
	API      *API      `json:"api,omitempty"`
	Ends     []End     `json:"ends"` // the next certificate to expire for each value of renewed_by, soonest first
	Changes  int       `json:"changes"`
	// Problems is the number of problems that block an apply.
	Problems int `json:"problems"`
	// Unread lists the inputs that could not be read. If there are any, no changes are counted.
	Unread []string `json:"unread,omitempty"`
	// Notes are informational and do not make the cluster unhealthy.
	Notes []string `json:"notes,omitempty"`
}

// Severity is the impact of a finding.
type Severity string

// The severities, worst first.
const (
	Critical Severity = "critical" // the cluster is unusable
	Error    Severity = "error"    // a component has failed, but the cluster still works
	Unknown  Severity = "unknown"  // a check could not run
	Warning  Severity = "warning"  // everything works, but may fail soon
)

var severities = []Severity{Critical, Error, Unknown, Warning}

// Finding is a problem in the cluster.
type Finding struct {
	Severity Severity `json:"severity"`
	Code     string   `json:"code,omitempty"`  // see plan.Problem
	Hosts    []string `json:"hosts,omitempty"` // the affected hosts; absent if the finding applies to the whole cluster
	Text     string   `json:"text"`
	Hint     string   `json:"hint,omitempty"` // the suggested fix
	// The index, from 0, of the earlier finding that explains this one.
	CausedBy *int `json:"caused_by,omitempty"`
}

// Host is one host of the inventory.
type Host struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Error is the reason why the host is unreachable. If it is set, Node is the only field with
	// observed data.
	Error string `json:"error,omitempty"`
	New   bool   `json:"new,omitempty"` // nothing is installed on the host yet
	// ClockAhead is how many seconds the host's clock is ahead of the local clock.
	ClockAhead float64 `json:"clock_ahead"`
	Disk       *Disk   `json:"disk,omitempty"`
	Changes    int     `json:"changes"` // number of planned changes on the host
	Node       *Node   `json:"node,omitempty"`
	// RebootRequired is the reason why the host needs a reboot. It is absent if no reboot is needed.
	RebootRequired string `json:"reboot_required,omitempty"`
}

// Disk is the fullest of the file systems that kinstall writes to.
type Disk struct {
	Path string `json:"path"`
	Used int    `json:"used"` // used space, in percent
	Free int64  `json:"free"` // free space, in bytes
}

// Node is the status of a host's Node object.
type Node struct {
	Ready bool `json:"ready"`
	// Trouble is the reason why the node is not ready, or the resource that the node is running out
	// of.
	Trouble  string `json:"trouble,omitempty"`
	Cordoned bool   `json:"cordoned,omitempty"`
}

// End is the expiry time of a certificate or CA.
type End struct {
	Name string    `json:"name"`           // the certificate's file name, such as "apiserver.crt", or the name of a CA
	Host string    `json:"host,omitempty"` // absent for a CA
	Time time.Time `json:"time"`
	// RenewedBy is who renews the certificate: "apply", "host", "kubelet" or "operator" (you).
	RenewedBy string `json:"renewed_by"`
}

// Unreachable reports whether a host can't be reached.
func (doc *Document) Unreachable() bool {
	return slices.ContainsFunc(doc.Hosts, func(h Host) bool { return h.Error != "" })
}

// The type judge holds the state that New needs while it builds a Document.
type judge struct {
	*plan.Delta
	inventory *inventory.Inventory
	file      string // the path of the inventory, quoted for a command in a hint
	failed    map[resource.Check]error
	doc       Document
	programs  map[process]trouble // failing processes that are not reported yet
	unstable  string              // the host that unstableMember has reported
}

// New builds the status of a cluster. The delta supplies the state of the hosts. The map has the
// error of each failed health check; see Checks.
func New(d *plan.Delta, failed map[resource.Check]error) Document { return NewWithout(d, failed, nil) }

// NewWithout is like New, for a plan that has placeholders for the named inputs.
func NewWithout(d *plan.Delta, failed map[resource.Check]error, unread []string) Document {
	inv := d.Plan.Inventory
	j := &judge{Delta: d, inventory: inv, file: model.ShellWord(inv.Path), failed: failed, programs: programsInTrouble(d)}
	j.doc = Document{
		FormatVersion: FormatVersion, Cluster: inv.Cluster.Name, Findings: []Finding{}, Hosts: []Host{}, Ends: []End{},
		Changes: d.Summary().Changes() + len(d.Later), Problems: len(d.Problems), Unread: unread,
	}
	if inv.Kubernetes() {
		j.doc.Version = inv.Cluster.Version
	}
	if now, ok := d.Now(); ok {
		j.doc.Time = now.UTC().Truncate(time.Second)
	}
	j.hosts()
	if len(d.Unreachable) == 0 && !slices.ContainsFunc(j.doc.Hosts, func(h Host) bool { return !h.New }) {
		j.find(Critical, "not-installed", "", "nothing is installed yet", "run `kinstall apply "+j.file+"` to install the cluster")
	} else if p := d.Plan.CheckPKI(d.Observed); p != nil { // the cluster was not queried
		j.find(Unknown, p.Code, p.Host, p.Summary, p.Hint)
	} else {
		j.brokenBinaries()
		j.slowDisks()
		if !j.etcdUnknown() {
			j.etcd()
		}
		j.backups()
		j.api()
		j.etcdProxies()
		j.health()
		j.silentKubelets()
		j.nodes()
		j.skippedNetwork()
		j.upstreams()
		j.unknownNodes()
		j.staleRules()
		j.missingRules()
		j.otherPrograms()
		j.ends()
		j.reboots()
		j.outdatedInventory()
		j.problems()
		j.partialLosses()
		for _, p := range j.IdlePolicies() {
			j.doc.Notes = append(j.doc.Notes, p.Summary)
		}
	}
	j.unreadInputs()
	j.linkCauses()
	if len(j.doc.Findings) > 0 {
		hide := d.Redactor()
		for i, f := range j.doc.Findings {
			j.doc.Findings[i].Text, j.doc.Findings[i].Hint = hide(f.Text), hide(f.Hint)
		}
	}
	j.doc.Well = len(j.doc.Findings) == 0
	return j.doc
}

// find adds a finding. Identical findings for several hosts are merged.
func (j *judge) find(severity Severity, code, host, text, hint string) {
	if host == plan.Operator || host == plan.Cluster {
		host = ""
	}
	for i := range j.doc.Findings {
		if f := &j.doc.Findings[i]; host != "" && len(f.Hosts) > 0 && f.Severity == severity && f.Text == text && f.Hint == hint {
			f.Hosts = append(f.Hosts, host)
			return
		}
	}
	f := Finding{Code: code, Severity: severity, Text: text, Hint: hint}
	if host != "" {
		f.Hosts = []string{host}
	}
	j.doc.Findings = append(j.doc.Findings, f)
}

// The method installed reports whether a host is reachable and has resources that kinstall manages.
func (j *judge) installed(host string) bool { return installed(j.Delta, host) }

func installed(d *plan.Delta, host string) bool {
	return d.Unreachable[host] == nil && len(d.Observed.Facts(host).Host.State.Resources) > 0
}

// hintOf returns an error's hint, or "" if it has none.
func hintOf(err error) string {
	var adviser interface{ Hint() string }
	if errors.As(err, &adviser) {
		return adviser.Hint()
	}
	return ""
}

// The function "because" returns "TEXT: CAUSE", or only the text if the cause is empty. It first
// removes the given prefixes from the cause.
func because(text, cause string, prefixes ...string) string {
	for _, prefix := range prefixes {
		cause = strings.TrimPrefix(cause, prefix)
	}
	if cause == "" {
		return text
	}
	return text + ": " + cause
}
