package starter

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/mitchellh/go-wordwrap"
	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
)

// writer writes HCL. Text from a machine or the command line only enters through its methods
// comment and text, so that it stays text.
type writer struct{ strings.Builder }

func (w *writer) line(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }

func (w *writer) comment(format string, args ...any) {
	for line := range strings.SplitSeq(wordwrap.WrapString(fmt.Sprintf(format, args...), 76), "\n") {
		w.line("# %s", line)
	}
}

// text writes a string attribute, unless the value is empty.
func (w *writer) text(name, value string) {
	if value != "" {
		w.line("%s = %s", name, hclwrite.TokensForValue(cty.StringVal(value)).Bytes())
	}
}

// ssh writes a block, unless it would be empty.
func (w *writer) ssh(block string, l convert.Login) {
	if l == (convert.Login{}) {
		return
	}
	w.line("\n%s {", block)
	w.text("address", l.Address)
	w.text("user", l.User)
	if l.Port != 0 {
		w.line("port = %d", l.Port)
	}
	w.text("key_file", l.KeyFile)
	w.text("known_hosts", l.KnownHosts)
	if l.Wildcard {
		w.line("config_wildcard = true # the login needs the settings of \"Host *\" in ~/.ssh/config")
	}
	if l.Bastion != nil {
		w.ssh("bastion", *l.Bastion)
	}
	w.line("}")
}

// Text returns the inventory.
func (p *Proposal) Text() []byte {
	var w writer
	w.comment("Written by kinstall init. docs/reference/inventory.md describes all settings.")
	w.line("\ncluster \"my-cluster\" {")
	w.line("%s", regexp.MustCompile(`version = ".*"`).Find(inventory.Starter()))
	for i, n := range []network{p.pods, p.services} {
		if n.why != "" {
			w.line("")
			w.comment("%s", n.why)
			w.text([]string{"pod_cidr", "service_cidr"}[i], n.String())
		}
	}
	p.writePublicAPIs(&w)
	w.line("}")
	shared := p.machines[0].Login
	shared.Address = ""
	if slices.ContainsFunc(p.machines, func(m Machine) bool { return m.Login.User != shared.User }) {
		shared.User = ""
	}
	if slices.ContainsFunc(p.machines, func(m Machine) bool { return m.Login.Port != shared.Port }) {
		shared.Port = 0
	}
	shared.Wildcard = slices.ContainsFunc(p.machines, func(m Machine) bool { return m.Login.Wildcard })
	w.ssh("ssh", shared)
	if p.renames {
		w.line("")
		w.comment("Some hostnames are not unique, or not valid names of nodes. Apply renames each machine to the name of its host block.")
		w.line("preparation {\nset_hostname = true\n}")
	}
	p.writeNetwork(&w)
	if len(p.machines) > 1 {
		w.line("")
		w.comment("Each node answers the DNS queries of its own pods, also if another node fails.")
		w.line("dns {\nper_node = true\n}")
	}
	p.writeArtifacts(&w)
	for i := range p.machines {
		p.writeHost(&w, i, shared)
	}
	return hclwrite.Format([]byte(w.String()))
}

func (p *Proposal) writeNetwork(w *writer) {
	w.line("")
	overhead := 0
	if p.tunnels == "" {
		w.line(`network "routes" {`)
	} else {
		overhead = vxlanOverhead
		w.comment("Pods need tunnels, because %s. Firewalls must allow UDP port 8472 between the machines.", p.tunnels)
		w.line("network \"flannel\" {\nbackend = \"vxlan\"\n")
		if p.facesInternet() {
			w.comment("VXLAN has no authentication, and also listens on public addresses.")
			w.line("tunnel_sources = %q\n", inventory.SourcesHosts)
		}
	}
	if p.unmeasured && p.mtu-overhead > safeMTU {
		w.comment("The path MTU is unknown, because ping is blocked or missing. This value fits all usual networks. If the network carries packets of %d bytes, `mtu = %d` is faster.", p.mtu, p.mtu-overhead)
		w.line("mtu = %d\n", safeMTU)
	} else if p.mtu < ethernetMTU {
		w.comment("Packets between the machines can have at most %d bytes.", p.mtu)
		w.line("mtu = %d\n", p.mtu-overhead)
	}
	for _, m := range p.machines {
		if problems := plan.PolicyProblems(m.Observed.Facts); len(problems) > 0 {
			w.comment("NetworkPolicy objects are not enforced. On %s, %s.", m.name, problems[0].Summary)
			w.line("policies = false\n}")
			return
		}
	}
	w.comment("Enforce NetworkPolicy objects.")
	w.line("policies = true\n}")
}

func (p *Proposal) writeHost(w *writer, i int, shared convert.Login) {
	m := p.machines[i]
	w.line("")
	if i == 0 && p.ControlPlane < 3 {
		w.comment("To survive the loss of a machine, a cluster needs three control-plane nodes.")
	}
	w.line("host %q {", m.name)
	w.text("address", m.address.String())
	switch {
	case i >= p.ControlPlane:
		w.line(`roles = ["worker"]`)
	case i < min(5, (p.ControlPlane-1)|1): // an odd number of members
		w.line(`roles = ["etcd", "control-plane"]`)
	default:
		w.line(`roles = ["control-plane"]`)
	}
	if i < p.ControlPlane && !p.Dedicated {
		w.line("taints = [] # also runs your pods")
	}
	if architecture := m.facts().Architecture; architecture != inventory.ArchitectureAMD64 {
		w.text("architecture", architecture)
	}
	var own convert.Login
	if m.Login.Address != m.address.String() || p.IsSSHAlias != nil && p.IsSSHAlias(m.name) {
		own.Address = m.Login.Address
	}
	if shared.User == "" {
		own.User = m.Login.User
	}
	if shared.Port == 0 {
		own.Port = m.Login.Port
	}
	w.ssh("ssh", own)
	w.line("}")
}
