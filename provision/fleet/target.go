package fleet

import (
	"cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/ssh"
)

// target is how a host is reached: by what the inventory says, and where it says nothing, by
// what the operator's own configuration of ssh does. There a host may be called by the address
// that it is logged in by, or else by its name or its address in the cluster.
func (f *Fleet) target(host inventory.Host) ssh.Target { return targetBy(f.Options.SSHConfig, host) }

func targetBy(config *ssh.Config, host inventory.Host) ssh.Target {
	said := host.SSH
	t := ssh.Target{
		Name:        host.Name,
		Address:     cmp.Or(said.Address, host.Address.String()),
		Port:        said.Port,
		User:        said.User,
		KeyFiles:    said.KeyFiles,
		Agent:       said.Agent,
		KnownHosts:  said.KnownHosts,
		Fingerprint: said.Fingerprint,
		Become:      said.Become,
		Timeout:     said.Timeout,
	}
	if b := said.Bastion; b != nil {
		bastion := ssh.Target{
			Name:        "bastion " + b.Address,
			Address:     b.Address,
			Port:        b.Port,
			User:        b.User,
			KeyFiles:    b.KeyFiles,
			Agent:       said.Agent,
			KnownHosts:  b.KnownHosts,
			Fingerprint: b.Fingerprint,
			Timeout:     said.Timeout,
		}
		bastion = pinned(config.Complete(bastion, open(b.Defaulted, true), b.Address))
		t.Bastion = &bastion
	}
	aliases := []string{said.Address}
	if said.Address == "" {
		aliases = []string{host.Name, host.Address.String()}
	}
	t = config.Complete(t, open(said.Defaulted, said.Bastion == nil && said.Defaulted.Bastion), aliases...)
	if said.Defaulted.Become {
		t.Become = t.User != "root"
	}
	return pinned(t)
}

// open says what an operator's configuration may add.
func open(defaulted inventory.Defaulted, bastion bool) ssh.Open {
	return ssh.Open{Address: true, Port: defaulted.Port, User: defaulted.User, KeyFiles: defaulted.KeyFiles, KnownHosts: defaulted.KnownHosts, Bastion: bastion}
}

// withoutNotes is what matters of a target for reaching it.
func withoutNotes(t ssh.Target) ssh.Target {
	t.Untaken = nil
	if t.Bastion != nil {
		bastion := withoutNotes(*t.Bastion)
		t.Bastion = &bastion
	}
	return t
}

// pinned leaves known_hosts out where there is a fingerprint: the nearer statement wins.
func pinned(t ssh.Target) ssh.Target {
	if t.Fingerprint != "" {
		t.KnownHosts = ""
	}
	return t
}

// remembered puts into an ssh block what is remembered of a host that left the inventory. What
// has its default there is taken for never said: records don't tell.
func remembered(s *inventory.SSH, r fact.HostRecord) {
	s.Defaulted.User = s.Defaulted.User && r.User == "root"
	s.Defaulted.Port = s.Defaulted.Port && r.Port == 22
	s.Defaulted.Become = s.Defaulted.Become && s.Defaulted.User
	s.Address, s.Port, s.User, s.Become, s.Fingerprint = r.SSHAddress, r.Port, r.User, r.Become, r.HostKey
}
