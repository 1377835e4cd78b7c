package workload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Effect is the worst effect of a plan on one workload or Service.
type Effect struct {
	Code string `json:"code"`
	// Service is NAMESPACE/NAME if the effect is about a Service. Workload then has its last endpoint.
	Service  string `json:"service,omitempty"`
	Workload string `json:"workload"` // such as "Deployment shop/web"
	Node     string `json:"node"`     // the first node whose maintenance has this effect
	Summary  string `json:"summary"`  // a sentence that begins with the subject
	// Outage is true if the subject has no ready pod for a time, and no other workload serves its clients.
	Outage bool `json:"outage,omitempty"`
	// Stranded is true if a pod of the workload has no other node.
	Stranded bool `json:"-"`
	// Lasting is true if the subject is still down at the end of the run.
	Lasting bool `json:"-"`
	// Shared describes the outage without its subject, so that a plan can list equal outages together.
	Shared string `json:"-"`
}

const servicePrefix = "Service "

// Subject returns the name of the Service or workload, with its kind.
func (e Effect) Subject() string {
	if e.Service != "" {
		return servicePrefix + e.Service
	}
	return e.Workload
}

// CodeOutage is the code of a workload's outage, and of the destructive change that names all outages.
const CodeOutage = "workload-outage"

// The codes of other effects.
const (
	CodeJobInterrupted = "job-interrupted"
	CodeBroken         = "workload-broken"
	CodeJobAwaited     = "job-awaited"
	CodeServiceOutage  = "service-outage"
	CodeSwitchover     = "service-switchover"
	CodeStaysUp        = "service-stays-up"
)

// The ranks of effects, the worst first.
const (
	rankDown = iota
	rankRestart
	rankPossible
	rankBlocked
	rankWaits
	rankLosesRequests
	rankJob
	rankBroken
	rankStaysUp
	rankDegraded
)

// verdict is the effect of one batch on a group.
type verdict struct {
	rank   int
	left   int // the pods that stay ready; it orders the verdicts of one rank
	code   string
	pod    *pod
	node   string
	text   string // follows the group's name
	shared string // see Effect.Shared
}

// verdicts holds the worst verdict of each group.
type verdicts map[*group]verdict

func (all verdicts) add(g *group, v verdict) {
	if g.service != nil && v.rank > rankLosesRequests {
		return // the Service's workloads have these verdicts too
	}
	if known, ok := all[g]; !ok || cmp.Or(v.rank-known.rank, v.left-known.left) < 0 {
		all[g] = v
	}
}

// addBroken names the workloads that the run ignores, because they are down before it.
func (all verdicts) addBroken(groups map[string]*group) {
	for _, g := range groups {
		p := g.pods[0]
		if p.Role == fact.NodeOnly && strings.HasPrefix(g.name, "Pod ") { // a static pod's status lags, and counts kinstall's own restarts
			continue
		}
		if g.isBroken() && p.Role == fact.Replica || g.isFailing() && p.Role == fact.NodeOnly {
			state := "is not ready"
			if g.isFailing() {
				state = "is failing"
			}
			all.add(g, verdict{rank: rankBroken, code: CodeBroken, pod: p, node: p.Node, text: state + " before the run, and is not protected"})
		}
	}
}

// effects returns the verdicts, the worst first.
func (all verdicts) effects() (effects []Effect) {
	for g, v := range all {
		if g.service == nil && v.rank <= rankRestart && all.servicesStayUp(g) {
			v.rank, v.code, v.text = rankStaysUp, CodeStaysUp, fmt.Sprintf("%s; %s stays up with other pods", v.text, v.pod.services[0].name)
			all[g] = v
		}
	}
	for _, g := range slices.SortedFunc(maps.Keys(all), func(a, b *group) int { return cmp.Or(all[a].rank-all[b].rank, strings.Compare(a.name, b.name)) }) {
		v := all[g]
		e := Effect{Code: v.code, Workload: v.pod.Workload, Node: v.node, Summary: g.name + " " + v.text, Outage: v.rank <= rankPossible, Stranded: g.stranded, Lasting: g.ready == 0}
		if g.service != nil {
			if e.Service = g.service.Name; e.Outage {
				e.Code = CodeServiceOutage
			}
		}
		again := ""
		if e.Outage && g.outages > 1 {
			again = "; down again when the new node is drained"
		}
		if e.Summary += again; e.Outage && g.extendsAPI() {
			e.Summary += ". Meanwhile, " + strings.Join(g.service.Affects, "; ")
		} else if e.Outage && v.shared != "" {
			e.Shared = v.shared + again
		}
		effects = append(effects, e)
	}
	return effects
}

// servicesStayUp reports whether each pod of a workload has Services, and all of them keep a ready endpoint.
func (all verdicts) servicesStayUp(workload *group) bool {
	return !slices.ContainsFunc(workload.pods, func(p *pod) bool {
		return len(p.services) == 0 || slices.ContainsFunc(p.services, func(s *group) bool { _, down := all[s]; return down })
	})
}

// Outages returns the destructive change that names all Services and workloads with an outage.
func Outages(effects []Effect) []model.DestructiveChange {
	var names []string
	for _, e := range Distinct(effects) {
		if e.Outage {
			names = append(names, e.Subject())
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []model.DestructiveChange{{Code: CodeOutage, Impact: inventory.ImpactDisruption, Summary: english.Agree(len(names), "workload has", "workloads have") + " an outage: " + model.FirstNames(names),
		Hint: "to avoid an outage, add a replica that runs on another node"}}
}

// Distinct omits the outage of a workload if the outage of a Service already names that workload.
func Distinct(effects []Effect) []Effect {
	named := map[string]bool{}
	for _, e := range effects {
		named[e.Workload] = named[e.Workload] || e.Outage && e.Service != ""
	}
	return slices.DeleteFunc(slices.Clone(effects), func(e Effect) bool { return e.Outage && e.Service == "" && named[e.Workload] })
}
