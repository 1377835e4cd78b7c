package starter

import (
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
)

// facesInternet reports whether a machine has a public address, or is reached at one through NAT.
func (p *Proposal) facesInternet() bool {
	return slices.ContainsFunc(p.machines, func(m Machine) bool { return len(m.publicAddresses()) > 0 })
}

// publicAddresses returns the machine's public addresses, beginning with that of the login.
func (m Machine) publicAddresses() (public []netip.Addr) {
	for _, text := range append([]string{m.Observed.SSH.Address}, m.facts().Addresses...) {
		if address, _ := netip.ParseAddr(text); inventory.IsPublic(address) {
			public = append(public, address)
		}
	}
	return public
}

// publicAddress returns a public IPv4 address of the machine, or the zero value.
func (m Machine) publicAddress() netip.Addr {
	for _, address := range m.publicAddresses() {
		if address.Is4() {
			return address
		}
	}
	return netip.Addr{}
}

// publicAPIs returns a public address of each control-plane node whose address in the cluster is
// private, and is not the one that kinstall connected to.
func (p *Proposal) publicAPIs() (addresses []string) {
	for _, m := range p.machines[:p.ControlPlane] {
		if a := m.publicAddress(); a.IsValid() && a != m.address && m.address.String() != m.Observed.SSH.Address && !slices.Contains(addresses, a.String()) {
			addresses = append(addresses, a.String())
		}
	}
	return addresses
}

func (p *Proposal) writePublicAPIs(w *writer) {
	if addresses := p.publicAPIs(); len(addresses) > 0 {
		w.line("")
		w.comment("For clients outside the cluster's network.")
		w.line(`cert_sans = ["%s"]`, strings.Join(addresses, `", "`))
	}
}

// Warnings returns what the user should know about the network before the first plan.
func (p *Proposal) Warnings() (warnings []string) {
	if p.unproven != "" {
		warnings = append(warnings, "Warning: the cluster does not use the machines' private network, because "+p.unproven+".")
	}
	if p.tunnels != "" {
		warnings = append(warnings, "Pods need tunnels, because "+p.tunnels+". Firewalls must allow UDP port 8472 between the machines; kinstall does not test that port.")
	}
	const name = "kinstall-proposal.hcl" // under the user's name, Load would also look for NAME.d
	inv, _, diags := inventory.Load(name, inventory.Options{ReadFile: func(path string) ([]byte, error) {
		if filepath.Base(path) == name {
			return p.Text(), nil
		}
		return nil, fs.ErrNotExist
	}})
	if diags.HasErrors() {
		return append(warnings, "Warning: kinstall could not check which ports face the internet: "+diags.Error())
	}
	observed := plan.Observed{Hosts: map[string]plan.Observation{}}
	for _, m := range p.machines {
		o := m.Observed // behind NAT, only the login shows the public address
		o.Facts.Host.Addresses = append(slices.Clone(o.Facts.Host.Addresses), o.SSH.Address)
		observed.Hosts[m.name] = o
	}
	for _, risk := range plan.InternetPorts(inv, observed) {
		warnings = append(warnings, fmt.Sprintf("Warning: %s [%s]\nhint: %s", risk.Summary, risk.Code, risk.Hint))
	}
	return warnings
}
