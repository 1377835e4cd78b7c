package fleet

import (
	"cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/ssh"
)

// The method target returns the SSH connection settings for a host. Settings in the inventory take
// precedence over the user's SSH configuration. To find the host's entry in that configuration, it
// uses the host's SSH address from the inventory. Without an SSH address, it uses the host's name
// or its cluster address.
func (f *Fleet) target(host inventory.Host) ssh.Target {
	host.SSH.Timeout = f.Scaled(host.SSH.Timeout)
	return targetBy(f.Options.SSHConfig, host)
}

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

// configurableSettings returns the settings that the user's SSH configuration may provide: the
// address, and the settings that the inventory leaves at their defaults.
func configurableSettings(defaulted inventory.Defaulted, bastion bool) ssh.Open {
	return ssh.Open{Address: true, Port: defaulted.Port, User: defaulted.User, KeyFiles: defaulted.KeyFiles, KnownHosts: defaulted.KnownHosts, Bastion: bastion}
}

// withoutNotes returns a copy of the connection settings without the list of unsupported SSH
// configuration lines. That list does not affect the connection.
func withoutNotes(t ssh.Target) ssh.Target {
	t.Untaken = nil
	if t.Bastion != nil {
		bastion := withoutNotes(*t.Bastion)
		t.Bastion = &bastion
	}
	return t
}

// The function pinned disables the known_hosts file if the settings include a host key fingerprint,
// because the fingerprint is the more specific check.
func pinned(t ssh.Target) ssh.Target {
	if t.Fingerprint != "" {
		t.KnownHosts = ""
	}
	return t
}

// recordedSSH fills in the SSH settings of a removed host from the values that an earlier apply
// recorded. The recorded values don't show whether the user set them explicitly. A value that
// equals the default is therefore treated as unset, so the user's SSH configuration may override
// it.
func recordedSSH(s *inventory.SSH, r fact.HostRecord) {
	s.Defaulted.User = s.Defaulted.User && r.User == "root"
	s.Defaulted.Port = s.Defaulted.Port && r.Port == 22
	s.Defaulted.Become = s.Defaulted.Become && s.Defaulted.User
	s.Address, s.Port, s.User, s.Become, s.Fingerprint = r.SSHAddress, r.Port, r.User, r.Become, r.HostKey
}

// Target returns the SSH connection settings for a host that belongs to no fleet. The SSH
// configuration may be nil.
func Target(config *ssh.Config, host inventory.Host) ssh.Target { return targetBy(config, host) }
