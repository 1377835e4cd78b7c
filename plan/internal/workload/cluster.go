package workload

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/kinstall/kinstall/plan/fact"
)

// cluster is a copy of a placement in which pods can be moved.
type cluster struct {
	nodes   []*node
	byName  map[string]*node
	byLabel map[[2]string][]*node
	groups  map[string]*group
	next    int // where the search for a node starts, so that it does not scan the full nodes again
}

type node struct {
	fact.PlacementNode
	object  *corev1.Node // for Kubernetes' matchers
	free    fact.Amounts
	pods    []*pod
	out     *Maintenance // nil while the node is in service
	pending bool         // the run has yet to drain it
}

type pod struct {
	fact.PlacedPod
	app      *group
	services []*group
	node     *node
}

// groups returns the groups that need the pod. A Job or a DaemonSet counts only through its Services.
func (p *pod) groups() []*group {
	if p.Role != fact.Replica {
		return p.services
	}
	return append([]*group{p.app}, p.services...)
}

// group is a set of pods that is down if none of them is ready: a workload, or the endpoints of a Service.
type group struct {
	name     string        // such as "Deployment shop/web" or "Service shop/web"
	service  *fact.Service // nil for a workload
	pods     []*pod
	ready    int
	stranded bool
	outages  int // the batches that stop its last ready pod
	// domains counts a workload's pods for each label of their nodes, for the keys of their anti-affinity.
	domains map[[2]string]int
}

// hasQuorum reports whether a group may need a majority of its pods. Some operators create pods with
// volumes themselves, instead of a StatefulSet.
func (g *group) hasQuorum() bool {
	return strings.HasPrefix(g.name, "StatefulSet ") || g.service == nil && len(g.pods[0].Volumes) > 0 && !strings.HasPrefix(g.name, "Deployment ")
}

// isBroken reports whether a group is down without the run, which then owes it nothing. Replicas that
// are only starting don't count, because the run can protect them once they are ready.
func (g *group) isBroken() bool {
	return g.ready == 0 && len(g.pods) == 1 || g.isFailing()
}

func (g *group) isFailing() bool {
	return g.ready == 0 && slices.ContainsFunc(g.pods, func(p *pod) bool { return p.Failing })
}

// extendsAPI reports whether API requests fail while a group is down.
func (g *group) extendsAPI() bool { return g.service != nil && len(g.service.Affects) > 0 }

func newCluster(p fact.Placement) *cluster {
	c := &cluster{byName: map[string]*node{}, byLabel: map[[2]string][]*node{}, groups: map[string]*group{}}
	for _, found := range p.Nodes {
		n := &node{PlacementNode: found, object: &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: found.Name, Labels: found.Labels}}, free: fact.Amounts{}}
		maps.Copy(n.free, found.Allocatable)
		c.nodes, c.byName[n.Name] = append(c.nodes, n), n
		for key, value := range n.Labels {
			c.byLabel[[2]string{key, value}] = append(c.byLabel[[2]string{key, value}], n)
		}
	}
	for _, found := range p.Pods {
		one := &pod{PlacedPod: found}
		one.app = c.join(one, found.Workload, nil)
		for _, s := range found.Services {
			one.services = append(one.services, c.join(one, servicePrefix+s.Name, s))
		}
		one.move(c.byName[found.Node])
	}
	return c
}

// join adds a pod to a group, which it creates if necessary.
func (c *cluster) join(p *pod, name string, service *fact.Service) *group {
	g := c.groups[name]
	if g == nil {
		g = &group{name: name, service: service, domains: map[[2]string]int{}}
		c.groups[name] = g
	}
	if g.pods = append(g.pods, p); p.Ready {
		g.ready++
	}
	return g
}

// move puts a pod on another node. Without a node, the pod is pending.
func (p *pod) move(to *node) {
	if from := p.node; from != nil {
		from.pods = slices.DeleteFunc(from.pods, func(other *pod) bool { return other == p })
		p.count(-1)
	}
	if p.node = to; to != nil {
		to.pods = append(to.pods, p)
		p.count(1)
	} else {
		p.end()
	}
}

// end makes a pod unready for the rest of the forecast.
func (p *pod) end() {
	if p.Ready {
		p.Ready = false
		for _, g := range p.groups() {
			g.ready--
		}
	}
}

func (p *pod) count(sign int) {
	for name, amount := range p.Requests {
		p.node.free[name] -= int64(sign) * amount
	}
	for _, key := range p.Apart {
		if value, ok := p.node.Labels[key]; ok {
			p.app.domains[[2]string{key, value}] += sign
		}
	}
}

// find returns a node in service that a pod fits on, or else the obstacle. Like the scheduler, it
// avoids the nodes with resource.PendingTaint.
func (c *cluster) find(p *pod) (*node, obstacle) {
	if p.NamesNode {
		return nil, obstacle{kind: namesNode}
	}
	candidates := c.candidates(p)
	affinity := nodeaffinity.NewRequiredNodeAffinity(p.NodeSelector, &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: p.NodeAffinity}})
	var volumes []*nodeaffinity.LazyErrorNodeSelector
	for _, v := range p.Volumes {
		volumes = append(volumes, nodeaffinity.NewLazyErrorNodeSelector(v))
	}
	var avoided *node
	why := obstacle{kind: noOtherNode}
	for i := range candidates {
		n := candidates[(c.next+i)%len(candidates)]
		if n.out != nil || n.pending && avoided != nil || !n.Ready || n.Cordoned || slices.ContainsFunc(volumes, func(v *nodeaffinity.LazyErrorNodeSelector) bool {
			matches, _ := v.Match(n.object) // an invalid selector matches no node
			return !matches
		}) {
			continue
		}
		if matches, _ := affinity.Match(n.object); !matches {
			why.kind = max(why.kind, nodeAffinity)
		} else if _, found := scheduling.FindMatchingUntoleratedTaint(klog.Logger{}, n.Taints, p.Tolerations, repels, true); found {
			why.kind = max(why.kind, taints)
		} else if p.hasReplicaNear(n) {
			why.kind = max(why.kind, antiAffinity)
		} else if name := p.lacks(n); name != "" {
			if why.kind != noCapacity || name == why.resource {
				why = obstacle{noCapacity, name, p.Requests[name], max(why.free, n.free[name])}
			}
		} else if n.pending {
			avoided = n
		} else {
			c.next += i + 1
			return n, obstacle{}
		}
	}
	if avoided != nil {
		return avoided, obstacle{}
	}
	if why.kind == noOtherNode && len(volumes) > 0 {
		why.kind = localVolume
	} else if why.kind == noOtherNode && len(p.NodeSelector) > 0 {
		why.kind = nodeAffinity
	}
	return nil, why
}

// candidates returns a superset of the nodes that match a pod's node selector and volumes. Without
// it, each pod on a local volume would scan all nodes.
func (c *cluster) candidates(p *pod) []*node {
	all := c.nodes
	narrow := func(key, value string) {
		if some := c.byLabel[[2]string{key, value}]; len(some) < len(all) {
			all = some
		}
	}
	for key, value := range p.NodeSelector {
		narrow(key, value)
	}
	for _, v := range p.Volumes {
		if len(v.NodeSelectorTerms) != 1 {
			continue
		}
		for _, r := range v.NodeSelectorTerms[0].MatchExpressions {
			if r.Operator == corev1.NodeSelectorOpIn && len(r.Values) == 1 {
				narrow(r.Key, r.Values[0])
			}
		}
	}
	return all
}

func repels(t *corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule }

// hasReplicaNear reports whether another replica keeps the pod off a node.
func (p *pod) hasReplicaNear(n *node) bool {
	return slices.ContainsFunc(p.Apart, func(key string) bool {
		value, labeled := n.Labels[key]
		others := p.app.domains[[2]string{key, value}]
		if p.node != nil && p.node.Labels[key] == value {
			others--
		}
		return labeled && others > 0
	})
}

// lacks returns a resource of which a node has too little for the pod, or "".
func (p *pod) lacks(n *node) (first corev1.ResourceName) {
	for name, amount := range p.Requests {
		if amount > 0 && n.free[name] < amount && (first == "" || name < first) {
			first = name
		}
	}
	return first
}
