package fleet

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"regexp"
	"strings"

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

// plainWord matches the names, addresses and users that are safe in a shell command.
var plainWord = regexp.MustCompile(`^([\w:][\w.:@-]*)?$`)

func targetBy(config *ssh.Config, host inventory.Host) ssh.Target {
	said := host.SSH
	// The record of a removed host comes from the cluster and is not validated. Shell syntax in it
	// must not reach ProxyCommand or Match exec on the workstation.
	for _, word := range []string{cmp.Or(said.Address, host.Name), host.Address.Zone(), said.User} {
		if !plainWord.MatchString(word) {
			config = nil
		}
	}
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

		DefaultTimeout: said.Defaulted.Timeout,
	}
	// By default, a key file excludes the agent's other keys, but the agent may hold that key.
	if said.Defaulted.Agent && !said.Agent {
		t.Agent, t.IdentitiesOnly = true, true
	}
	if b := said.Bastion; b != nil {
		bastion := ssh.Target{
			Name:           "bastion " + b.Address,
			Address:        b.Address,
			Port:           b.Port,
			User:           b.User,
			KeyFiles:       b.KeyFiles,
			Agent:          t.Agent,
			IdentitiesOnly: t.IdentitiesOnly && len(b.KeyFiles) > 0,
			KnownHosts:     b.KnownHosts,
			Fingerprint:    b.Fingerprint,
			Timeout:        said.Timeout,
		}
		bastion = pinned(config.Complete(bastion, configurableSettings(b.Defaulted, true, said.ConfigWildcard), b.Address))
		t.Bastion = &bastion
	}
	aliases := []string{said.Address}
	if said.Address == "" {
		aliases = []string{host.Name, host.Address.String()}
	}
	t = config.Complete(t, configurableSettings(said.Defaulted, said.Bastion == nil && said.Defaulted.Bastion, said.ConfigWildcard), aliases...)
	if said.Defaulted.Become {
		t.Become = t.User != "root"
	}
	return pinned(t)
}

// fallbacks returns the settings to try if those from the user's SSH configuration fail: first with
// only its basic options, and then with only the inventory.
func fallbacks(config *ssh.Config, host inventory.Host) []ssh.Target {
	return []ssh.Target{targetBy(config.Basic(), host), targetBy(nil, host)}
}

// Login connects to a host that may belong to no fleet. If the settings from the SSH configuration
// fail but a fallback works, it tells the user through log.
func Login(ctx context.Context, dialer *ssh.Dialer, config *ssh.Config, host inventory.Host, log func(string)) (ssh.Login, error) {
	login, err := dialer.DialFirst(ctx, targetBy(config, host), fallbacks(config, host)...)
	if login.Failure != nil {
		log(fmt.Sprintf("%s was reached without some settings of your SSH configuration, because they did not work: %s", host.Name, strings.TrimPrefix(login.Failure.Error(), host.Name+": ")))
	}
	return login, err
}

// NeedsWildcard reports whether the login to a host depends on SSH.ConfigWildcard.
func NeedsWildcard(config *ssh.Config, host inventory.Host) bool {
	with, without := host, host
	with.SSH.ConfigWildcard, without.SSH.ConfigWildcard = true, false
	return !reflect.DeepEqual(withoutNotes(targetBy(config, with)), withoutNotes(targetBy(config, without)))
}

// configurableSettings returns the settings that the user's SSH configuration may provide: the
// address, and the settings that the inventory leaves at their defaults.
func configurableSettings(defaulted inventory.Defaulted, bastion, wildcard bool) ssh.Open {
	return ssh.Open{Address: true, Port: defaulted.Port, User: defaulted.User, KeyFiles: defaulted.KeyFiles, KnownHosts: defaulted.KnownHosts, Bastion: bastion, Wildcard: wildcard}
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
