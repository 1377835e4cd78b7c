package fleet

import (
	"cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/ssh"
)

// target returns the connection settings for a host. The inventory takes precedence over the user's
// SSH configuration. The host is looked up in that configuration by its SSH address. If it has no
// SSH address, its name or cluster address is used.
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
		bastion = pinned(config.Complete(bastion, configurableSettings(b.Defaulted, true), b.Address))
		t.Bastion = &bastion
	}
	aliases := []string{said.Address}
	if said.Address == "" {
		aliases = []string{host.Name, host.Address.String()}
	}
	t = config.Complete(t, configurableSettings(said.Defaulted, said.Bastion == nil && said.Defaulted.Bastion), aliases...)
	if said.Defaulted.Become {
		t.Become = t.User != "root"
	}
	return pinned(t)
}

// configurableSettings returns the settings that the user's SSH configuration may provide.
func configurableSettings(defaulted inventory.Defaulted, bastion bool) ssh.Open {
	return ssh.Open{Address: true, Port: defaulted.Port, User: defaulted.User, KeyFiles: defaulted.KeyFiles, KnownHosts: defaulted.KnownHosts, Bastion: bastion}
}

// withoutNotes returns a target with only the fields that affect the connection.
func withoutNotes(t ssh.Target) ssh.Target {
	t.Untaken = nil
	if t.Bastion != nil {
		bastion := withoutNotes(*t.Bastion)
		t.Bastion = &bastion
	}
	return t
}

// pinned drops known_hosts if the target has a fingerprint, which is more specific.
func pinned(t ssh.Target) ssh.Target {
	if t.Fingerprint != "" {
		t.KnownHosts = ""
	}
	return t
}

// recordedSSH fills an ssh block from the record of a removed host. A default value counts as unset,
// because the record does not show whether it was explicit.
func recordedSSH(s *inventory.SSH, r fact.HostRecord) {
	s.Defaulted.User = s.Defaulted.User && r.User == "root"
	s.Defaulted.Port = s.Defaulted.Port && r.Port == 22
	s.Defaulted.Become = s.Defaulted.Become && s.Defaulted.User
	s.Address, s.Port, s.User, s.Become, s.Fingerprint = r.SSHAddress, r.Port, r.User, r.Become, r.HostKey
}
