package render

import (
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/clean"
	"github.com/kinstall/kinstall/plan/resource"
)

// page is the plan in the form that the HTML page's script reads. All text is escaped with Clean.
// To keep the page small, each distinct diff is stored once, and changes refer to hosts, diffs and
// other changes by index. For the same reason, types that may occur ten thousand times have
// one-letter JSON names.
type page struct {
	Title   string       `json:"title"`
	Summary string       `json:"summary"`
	Intents []string     `json:"-"`
	Texts   []pageEdit   `json:"-"`
	Version string       `json:"version"`
	Verdict pageVerdict  `json:"verdict"`
	Notices []pageNotice `json:"notices"`
	Risks   []pageRisk   `json:"risks"`
	Phases  []pagePhase  `json:"phases"` // empty unless the plan is an upgrade
	Places  []pagePlace  `json:"places"`
	Changes []pageChange `json:"changes"`
	Diffs   []pageDiff   `json:"diffs"`
	Lanes   []pageLane   `json:"lanes"`
	Moments int          `json:"moments"`
	Cluster pageCluster  `json:"cluster"`
}

// pageEdit is the diff of an edited script or file. Each line has its class and its text.
type pageEdit struct {
	Title string
	Lines [][2]string
}

// pageVerdict states whether the plan can be applied.
type pageVerdict struct {
	Good bool   `json:"good"`
	Text string `json:"text"`
}

// pageNotice is a titled list, for example of problems or postponed changes.
type pageNotice struct {
	Title string       `json:"title"`
	Bad   bool         `json:"bad"`
	Items []pageRemark `json:"items"`
}

type pageRemark struct {
	Where string `json:"where"`
	Text  string `json:"text"`
	Hint  string `json:"hint,omitempty"`
}

type pageRisk struct {
	Kind        string `json:"kind"`
	Text        string `json:"text"`
	Rest        string `json:"rest,omitempty"`
	Places      []int  `json:"places"`
	Destructive bool   `json:"destructive,omitempty"`
	Hint        string `json:"hint,omitempty"`
}

type pagePhase struct {
	Title  string `json:"title"`
	Places []int  `json:"places"`
}

// pagePlace is a host, the local machine or the cluster API.
type pagePlace struct {
	ID      string   `json:"id"`
	Name    string   `json:"name"`
	Host    bool     `json:"host"`
	Address string   `json:"address,omitempty"`
	Roles   []string `json:"roles,omitempty"`
	Subnets []string `json:"subnets,omitempty"`
	State   string   `json:"state,omitempty"` // unreachable, skipped, leaves or new
	Error   string   `json:"error,omitempty"`
}

// pageChange is a change or a health check.
type pageChange struct {
	Place         int          `json:"p"`
	Kind          string       `json:"k"`
	Name          string       `json:"n"`
	Action        string       `json:"a"`
	Reasons       []pageReason `json:"r,omitempty"`
	Fields        []pageField  `json:"f,omitempty"`
	Notes         []string     `json:"b,omitempty"` // additional details, for display
	Diff          int          `json:"d"`           // index into page.Diffs, or -1 if there is no diff
	Log           []string     `json:"l,omitempty"`
	Hint          string       `json:"h,omitempty"`
	RevertsItself bool         `json:"x,omitempty"`
	After         []int        `json:"w,omitempty"`
	Moment        int          `json:"m"`
	Turn          bool         `json:"t,omitempty"` // part of a rolling update
	Restarts      bool         `json:"s,omitempty"` // a changed manifest also counts as a restart
	Network       bool         `json:"c,omitempty"` // true if the resource carries pod traffic between hosts
}

type pageReason struct {
	Cause string `json:"c"`
	Text  string `json:"t,omitempty"`
}

type pageField struct {
	Name   string `json:"n"`
	Before string `json:"b,omitempty"`
	After  string `json:"a,omitempty"`
}

// pageDiff is a unified diff. Each line starts with its sign.
type pageDiff struct {
	Name  string     `json:"n,omitempty"` // the file's path, if the file is not the resource itself
	Hunks []pageHunk `json:"h"`
}

type pageHunk struct {
	From  int      `json:"f"` // first line number in the old text
	To    int      `json:"t"` // first line number in the new text
	Lines []string `json:"l"`
}

// pageLane is one rolling update, as the timeline shows it.
type pageLane struct {
	Title  string     `json:"title"`
	AtOnce int        `json:"at_once"`
	Checks []string   `json:"checks"`
	Turns  []pageTurn `json:"turns"`
}

type pageTurn struct {
	Place  int    `json:"p"`
	Name   string `json:"n"` // name of the updated resource
	Moment int    `json:"m"`
	Down   bool   `json:"d,omitempty"`
}

// pageCluster holds the cluster-wide data for the diagram.
type pageCluster struct {
	Endpoint string   `json:"endpoint"`
	Address  string   `json:"address,omitempty"`
	Balancer string   `json:"balancer,omitempty"` // the type of load balancer, or "" if there is none
	Virtual  string   `json:"virtual,omitempty"`
	Carriers []int    `json:"carriers"`
	Network  string   `json:"network,omitempty"`
	Reached  string   `json:"reached,omitempty"`
	Subnets  []string `json:"subnets"` // pod and service subnets, for display
}

// pageMaker builds a page from a document.
type pageMaker struct {
	page
	doc     *Document
	places  map[string]int
	numbers map[plan.StepID]int // index of each change
	diffs   map[resource.Text]int
	text    *text // provides the wording shared with the text format
}

func pageOf(doc *Document) page {
	m := &pageMaker{doc: doc, places: map[string]int{}, numbers: map[plan.StepID]int{}, diffs: map[resource.Text]int{},
		text: &text{options: Options{Verbose: true}, doc: doc}}
	m.Title = "Plan for " + Clean(doc.Cluster.Name)
	if u := doc.Upgrade; u != nil {
		m.Title += ": " + Clean(u.Title)
	}
	m.Summary, m.Version, m.Verdict = Clean(SummaryLine(*doc)), Clean(doc.Cluster.Version), verdictOf(doc)
	m.summary()
	m.addPlaces()
	m.addChanges()
	m.notices()
	m.risks()
	m.cluster()
	return m.page
}

func (m *pageMaker) summary() {
	for _, l := range m.doc.Intents {
		m.Intents = append(m.Intents, Clean(l.Text))
	}
	for _, e := range m.doc.editedTexts() {
		edit := pageEdit{Title: Clean(e.title)}
		for _, l := range diffLines(e.text) {
			edit.Lines = append(edit.Lines, [2]string{map[style]string{red: "gone", green: "come"}[l.style], strings.TrimPrefix(l.text, spaces(bodyIndent-2))})
		}
		m.Texts = append(m.Texts, edit)
	}
}

func verdictOf(doc *Document) pageVerdict {
	switch {
	case len(doc.Problems) > 0:
		return pageVerdict{false, "Can't be applied: " + english.Count(len(doc.Problems), "problem")}
	case doc.blocked():
		return pageVerdict{false, "Can't be applied: " + english.Count(doc.Summary.Unreachable, "host") + " unreachable"}
	case doc.Offline != nil:
		return pageVerdict{!doc.destructive() && !doc.Offline.OldInvalid, "Compared without the cluster"}
	case doc.Summary.Changes() == 0:
		return pageVerdict{true, "Nothing to do"}
	case doc.destructive():
		return pageVerdict{false, "Can be applied, with destructive changes"}
	}
	return pageVerdict{true, "Ready to apply"}
}

// The method place returns the index in m.Places of a host, the local machine or the cluster API.
// If the ID is not in m.Places yet, the method appends it.
func (m *pageMaker) place(id string) int {
	if i, ok := m.places[id]; ok {
		return i
	}
	p := pagePlace{ID: Clean(id), Name: Clean(id), Host: true}
	switch id {
	case plan.Operator:
		p.Name, p.Host = "workstation", false
	case plan.Cluster:
		p.Name, p.Host = "cluster API", false
	}
	m.places[id] = len(m.Places)
	m.Places = append(m.Places, p)
	return m.places[id]
}

func (m *pageMaker) placesOf(ids []string) []int {
	places := make([]int, len(ids))
	for i, id := range ids {
		places[i] = m.place(id)
	}
	return places
}

func (m *pageMaker) addPlaces() {
	m.Places = []pagePlace{}
	m.place(plan.Operator)
	for i := range m.doc.Hosts {
		h := &m.doc.Hosts[i]
		p := &m.Places[m.place(h.Name)]
		p.Address, p.Roles, p.Error, p.State = Clean(h.Address), cleaned(h.Roles), Clean(h.Error), stateOf(h)
	}
	for _, a := range m.doc.Addresses {
		p := &m.Places[m.place(a.Host)]
		for _, subnet := range []string{a.PodSubnet, a.PodSubnetV6} {
			if subnet != "" {
				p.Subnets = append(p.Subnets, Clean(subnet))
			}
		}
	}
	m.place(plan.Cluster)
}

func stateOf(h *Host) string {
	switch {
	case h.Skipped:
		return "skipped"
	case h.Error != "":
		return "unreachable"
	case h.Leaves:
		return "leaves"
	case h.New:
		return "new"
	}
	return ""
}

// addChanges adds the changes, the health checks and the rolling updates to the page.
func (m *pageMaker) addChanges() {
	line := timelineOf(m.doc)
	m.Moments, m.Changes, m.Diffs, m.Lanes = line.moments, []pageChange{}, []pageDiff{}, []pageLane{}
	var entries []entry
	for _, s := range m.doc.sections() {
		for _, e := range s.entries {
			m.numbers[plan.NewStepID(e.Host, e.ID)] = len(entries)
			entries = append(entries, e)
		}
	}
	turns := map[plan.StepID]bool{}
	for _, r := range m.doc.Rollouts {
		for _, t := range r.Members {
			turns[plan.NewStepID(t.Host, t.ID)] = true
			for _, part := range t.Parts {
				turns[part] = true
			}
		}
	}
	for _, e := range entries {
		c, id := m.change(e), plan.NewStepID(e.Host, e.ID)
		c.Moment, c.Turn = line.at[id], turns[id]
		m.Changes = append(m.Changes, c)
	}
	for _, r := range m.doc.Rollouts {
		lane := pageLane{Title: Clean(r.Title), AtOnce: max(r.AtOnce, 1), Checks: cleaned(r.Checks), Turns: []pageTurn{}}
		for _, t := range r.Members {
			lane.Turns = append(lane.Turns, pageTurn{Place: m.place(t.Host), Name: Clean(t.ID.Name()), Moment: line.at[plan.NewStepID(t.Host, t.ID)], Down: t.Down})
		}
		m.Lanes = append(m.Lanes, lane)
	}
}

func (m *pageMaker) change(e entry) pageChange {
	c := pageChange{Place: m.place(e.Host), Kind: Clean(e.Kind), Name: Clean(e.Name), Action: Clean(string(e.Action)), RevertsItself: e.RevertsItself,
		Notes: cleaned(e.Brief), Log: cleaned(e.Log), Hint: Clean(e.Hint), Reasons: m.reasons(e), Diff: -1}
	d, _ := resource.Describe(resource.Kind(e.Kind))
	c.Network, c.Restarts = d.CarriesPods, e.restartsPod()
	if e.gate != nil {
		c.Notes = []string{Clean(e.gate.Text)}
	}
	for _, id := range e.After {
		if n, ok := m.numbers[id]; ok {
			c.After = append(c.After, n)
		}
	}
	for _, f := range e.Fields {
		if f.Sensitive {
			f.Before, f.After = "", notShown
		}
		c.Fields = append(c.Fields, pageField{Clean(f.Name), Clean(f.Before), Clean(f.After)})
	}
	if e.Sensitive {
		c.Notes = append(c.Notes, "content "+notShown)
	} else {
		for _, l := range binaryLines(e.Binary) {
			c.Notes = append(c.Notes, strings.TrimSpace(l.text))
		}
		c.Diff = m.diff(e.Text)
	}
	return c
}

// The method reasons returns the reasons for a change, each with its cause, such as drift. A change
// without reasons gets one reason with the cause resource.Missing. A health check gets none.
func (m *pageMaker) reasons(e entry) []pageReason {
	if e.gate != nil {
		return nil
	}
	if len(e.Reasons) == 0 {
		return []pageReason{{Cause: string(resource.Missing)}}
	}
	var reasons []pageReason
	for _, r := range e.Reasons {
		cause := r.Cause
		if cause == resource.Drift && m.doc.host(e.Host).New {
			cause = resource.Missing // a new host cannot have drifted
		}
		reasons = append(reasons, pageReason{Clean(string(cause)), Clean(r.Text)})
	}
	return reasons
}

// diff adds the diff of a text to m.Diffs, unless it is already there, and returns its index. It
// returns -1 if the text is unchanged.
func (m *pageMaker) diff(t *resource.Text) int {
	if t == nil || t.Before == t.After {
		return -1
	}
	if i, known := m.diffs[*t]; known {
		return i
	}
	d := diffOf(t)
	if strings.HasPrefix(t.Name, "/") {
		d.Name = Clean(t.Name)
	}
	m.diffs[*t] = len(m.Diffs)
	m.Diffs = append(m.Diffs, d)
	return m.diffs[*t]
}

// The method notices adds problems, undone settings, unreachable hosts, postponed changes and
// health findings.
func (m *pageMaker) notices() {
	m.Notices = []pageNotice{}
	add := func(title string, bad bool, items []pageRemark) {
		if len(items) > 0 {
			m.Notices = append(m.Notices, pageNotice{title, bad, items})
		}
	}
	if o := m.doc.Offline; o != nil {
		add("Inventories "+offlineTitle, false, []pageRemark{{"cluster", Clean(strings.Join(o.Unknown, " ")), ""}})
	}
	var problems, away, later []pageRemark
	for _, p := range m.doc.sharedProblems() {
		problems = append(problems, pageRemark{Clean(p.Host), cleanLines(p.Summary), cleanLines(p.Hint)})
	}
	for _, h := range m.doc.Hosts {
		if h.Error != "" {
			away = append(away, pageRemark{m.doc.title(h.Name), cleanLines(strings.TrimPrefix(h.Error, h.Name+": ")), cleanLines(h.Hint)})
		}
	}
	if e := m.doc.Cluster.Error; e != "" {
		away = append(away, pageRemark{m.doc.title(plan.Cluster), apiUnknown + cleanLines(e), cleanLines(m.doc.Cluster.Hint)})
	}
	for _, l := range m.doc.Later {
		later = append(later, pageRemark{Clean(l.Host), Clean(string(l.Action) + " " + string(l.ID.Kind()) + " " + l.ID.Name() + ": " + l.Reason), ""})
	}
	undone := m.doc.historyRemarks(true)
	for i := range undone {
		undone[i].Text = Clean(undone[i].Text)
	}
	add("Problems: fix these before you apply", true, problems)
	add(outdatedTitle, false, undone)
	warnings := remarksOf(m.doc.Warnings, "warning")
	for i, r := range warnings {
		warnings[i] = pageRemark{Clean(r.Where), cleanLines(r.Text), cleanLines(r.Hint)}
	}
	add("Warnings", false, warnings)
	if m.doc.blocked() || m.doc.Cluster.Error != "" {
		add("Unreachable", true, away)
	} else {
		add("Skipped because they are unreachable", false, away)
	}
	add("Skipped changes that depend on those hosts", false, later)
	if u := m.doc.Upgrade; u != nil && u.Undo != nil {
		add("Undoing the upgrade", !u.Undo.Possible, []pageRemark{{"cluster", Clean(u.Undo.Text), ""}})
	}
	var workloads, health []pageRemark
	outages, others := m.doc.workloadLines(true)
	for _, line := range append(outages, others...) {
		workloads = append(workloads, pageRemark{"cluster", cleanLines(line), ""})
	}
	add("Workloads", len(outages) > 0, workloads)
	for _, f := range m.doc.Health {
		health = append(health, pageRemark{"cluster", cleanLines(healthLine(f)), cleanLines(f.Hint)})
	}
	add("Health", true, health)
}

func (m *pageMaker) risks() {
	m.Risks, m.Phases = []pageRisk{}, []pagePhase{}
	for _, r := range m.doc.Risks {
		m.Risks = append(m.Risks, pageRisk{Clean(r.Kind), Clean(r.withCode(r.Text)), Clean(r.Rest), m.placesOf(r.Hosts), r.Destructive, Clean(r.Hint)})
	}
	if m.doc.Upgrade != nil {
		for _, p := range m.doc.Upgrade.Phases {
			m.Phases = append(m.Phases, pagePhase{Clean(p.Title), m.placesOf(p.Hosts)})
		}
	}
}

func (m *pageMaker) cluster() {
	c := m.doc.Cluster
	m.Cluster = pageCluster{Endpoint: Clean(c.Endpoint), Address: Clean(c.EndpointAddress), Carriers: []int{}, Subnets: []string{}}
	if b := c.Balancer; b != nil {
		m.Cluster.Balancer, m.Cluster.Virtual, m.Cluster.Carriers = Clean(b.Kind), Clean(b.VirtualAddress), m.placesOf(b.Hosts)
	}
	if n := c.Network; n != nil {
		m.Cluster.Network, m.Cluster.Reached = Clean(n.Kind), Clean(n.Reached)
		for _, subnet := range []struct{ what, subnet string }{{"pods", n.PodCIDR}, {"pods", n.PodCIDRv6}, {"services", n.ServiceCIDR}, {"services", n.ServiceCIDRv6}} {
			if subnet.subnet != "" {
				m.Cluster.Subnets = append(m.Cluster.Subnets, subnet.what+" "+Clean(subnet.subnet))
			}
		}
	}
}

func cleaned(all []string) []string {
	var clean []string
	for _, s := range all {
		clean = append(clean, Clean(s))
	}
	return clean
}

// cleanLines escapes a text of several lines.
func cleanLines(s string) string {
	return clean.Lines(strings.TrimRight(s, "\n"))
}
