package inventory

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// Listener is a `listen "NAME"` block: a user's TCP service that the load balancer forwards.
type Listener struct {
	Name string // a DNS label
	Port int    // where the load balancer listens
	// TargetPort is the port on the targets; default: Port.
	TargetPort int
	// Roles and Labels select the target hosts. A target has all of the labels and, if any roles
	// are listed, at least one of the roles. If both fields are empty, all nodes are targets.
	Roles  []string
	Labels map[string]string
}

// Takes reports whether the listener forwards connections to the host.
func (l *Listener) Takes(h Host) bool {
	if len(l.Roles) == 0 && len(l.Labels) == 0 {
		return h.IsNode()
	}
	return h.matches(l.Roles, l.Labels)
}

func listenBlock() *schema.Block {
	return &schema.Block{
		Name:   "listen",
		Doc:    "An additional TCP service on the load balancer, such as an ingress controller or a registry. The load balancer forwards a port on its hosts to a port on the target hosts.",
		Many:   true,
		Unique: true,
		Label: &schema.Label{Name: "NAME", Doc: "The listener's name in the load balancer's configuration.",
			Kind: schema.Text("name", schema.DNSLabel)},
		Field: "Listeners",
		Example: `listen "ingress" {
  port        = 443
  target_port = 30443
  labels      = { ingress = "public" }
}`,
		Attrs: []schema.Attr{
			{Name: "port", Kind: schema.Port(), Required: true,
				Doc:     "The port on all load balancer hosts.",
				Example: `443`},
			{Name: "target_port", Kind: schema.Port(), Computed: "port",
				Doc:     "The port on the target hosts, such as a NodePort.",
				Example: `30443`},
			{Name: "roles", Kind: roleList(), Computed: "any",
				Doc:     "A target host must have at least one of these roles.",
				Example: `["worker"]`},
			{Name: "labels", Kind: schema.TextMap("map of labels", labelKey, labelValue), Computed: "any",
				Doc:     "A target host must have all of these labels in the inventory. Without roles and labels, every node is a target.",
				Example: `{ ingress = "public" }`},
		},
	}
}

// listeners validates the listen blocks. Each listener's port must be free on the load
// balancer's hosts, and each listener must have a target host.
func (r *rules) listeners() {
	lb := r.inv.LoadBalancer
	if lb == nil || !r.Good(&lb.Kind) {
		return
	}
	ports := map[int]*Listener{}
	for _, l := range lb.Listeners {
		switch lb.Kind {
		case BalancerExternal:
			r.Report(problem.ForeignAttribute.At(r.Subject(l, l), "kinstall does not configure an external load balancer.").Advise("Remove the listen block."))
			continue
		case BalancerLocal:
			r.Report(problem.ForeignAttribute.At(r.Subject(l, l), "A local load balancer accepts connections only from its own node.").Advise("Remove the listen block, or use the kind haproxy or nginx with a list of hosts."))
			continue
		}
		if r.Good(&l.Port) {
			r.listenerPort(l, ports)
		}
		r.listenerTargets(l)
	}
}

// debianSite is the port of the default site in Debian's nginx package
// (/etc/nginx/sites-enabled/default), which kinstall does not change.
const debianSite = 80

// listenerPort reports an error if a listener's port is already in use. The map holds the ports of
// the listeners that were checked before, and the function adds this listener to it.
func (r *rules) listenerPort(l *Listener, ports map[int]*Listener) {
	lb, at := r.inv.LoadBalancer, r.Subject(&l.Port, l)
	if other := ports[l.Port]; other != nil {
		r.Report(problem.PortConflict.At(at, "Port %d is already used by the listener %q (%s).", l.Port, other.Name, r.Place(&other.Port)))
		return
	}
	ports[l.Port] = l
	if r.Good(&lb.Port) && (l.Port == lb.Port || l.Port == lb.ListenPort()) {
		r.Report(problem.PortConflict.At(at, "Port %d is already the load balancer's port for the API%s.", l.Port, r.Elsewhere(&lb.Port)))
		return
	}
	if lb.Kind == BalancerNginx && l.Port == debianSite {
		r.Report(problem.PortConflict.At(at, "Port %d is used by the default site of Debian's nginx package. nginx could not listen there, and would keep its previous configuration.", l.Port).
			Advise("Choose another port, or the kind haproxy."))
		return
	}
	for _, name := range lb.Hosts {
		h := r.named(name)
		if h == nil || !r.Good(&h.Roles, &h.SSH.Port) {
			continue
		}
		if by := takenPorts(h)[l.Port]; by != "" {
			r.Report(problem.PortConflict.At(at, "Port %d of %s is used by %s.", l.Port, h.called(), by))
			return
		}
	}
}

// listenerTargets checks that a listener has targets, and that it does not forward to itself.
func (r *rules) listenerTargets(l *Listener) {
	if !r.Good(&l.Roles, &l.Labels, &l.Port, &l.TargetPort) || !r.rolesKnown() {
		return
	}
	found := false
	for _, h := range r.hosts {
		if !r.Good(&h.Own.Labels, &h.Name) {
			return
		}
		if !l.Takes(Host{Roles: h.Roles, Labels: h.labels()}) {
			continue
		}
		found = true
		if l.Port == l.TargetPort && slices.Contains(r.inv.LoadBalancer.Hosts, h.Name) {
			r.Report(problem.InvalidListener.At(r.Subject(&l.Port, l), "%s is both a target of %q and a load balancer host, so both would listen on port %d.", h.called(), l.Name, l.Port).
				Advise("Set another target_port, or exclude that host with roles or labels."))
			return
		}
	}
	if !found {
		r.Report(problem.InvalidListener.At(r.Subject(l, l), "No host matches the roles and labels of the listener %q.", l.Name).Advise("Give hosts these roles and labels, or correct them here."))
	}
}
