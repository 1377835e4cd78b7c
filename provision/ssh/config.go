package ssh

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/provision/internal/sshconfig"
)

// Config holds the connection settings from the user's ssh_config(5). The zero value is empty.
type Config struct {
	files *sshconfig.Config
	basic bool
}

// ReadConfig reads a file such as ~/.ssh/config. A missing file is an empty Config. Errors name the
// path and line.
func ReadConfig(path string) (*Config, error) {
	c, err := ReadConfigs(path, "")
	if err != nil {
		return nil, err
	}
	return c, nil
}

// ReadConfigs is like ReadConfig, and also reads a system-wide file such as /etc/ssh/ssh_config. The
// system's ssh_known_hosts is in the same directory. After an error, the Config is valid without the
// user's file.
func ReadConfigs(path, systemPath string) (*Config, error) {
	files, err := sshconfig.Read(path, systemPath)
	return &Config{files: files}, err
}

// Basic returns a view of the configuration that has only the address, port, user, proxy, key files
// and known_hosts file from the user's own file. An inventory may depend on that view, because
// earlier versions of kinstall read nothing else.
func (c *Config) Basic() *Config {
	if c.empty() {
		return c
	}
	return &Config{files: c.files, basic: true}
}

func (c *Config) empty() bool { return c == nil || c.files == nil }

// LocalUser returns the name of the workstation's user, which is ssh's default login name.
func LocalUser() string { return sshconfig.LocalUser() }

// redirecting are the options that "Host *" may not set for a host that no other block names. They
// could send a working login elsewhere, prevent it, or weaken its host key check.
var redirecting = []string{
	"hostname", "port", "user", "proxyjump", "proxycommand", "canonicalizehostname", "addressfamily", "bindaddress",
	"bindinterface", "hostkeyalias", "identitiesonly", "stricthostkeychecking", "refuseconnection",
}

// Names reports whether a block selects alias with a pattern other than "*".
func (c *Config) Names(alias string) bool {
	return !c.empty() && c.files.Evaluate(sshconfig.Query{Host: alias, Skip: redirecting, Basic: c.basic}).Named
}

// Lookup returns the settings that `ssh ALIAS` would use. It uses the first alias that matches a
// Host pattern other than "*". If no alias does, Lookup takes only the settings for keys and
// algorithms from "Host *". A configuration that does not mention a host therefore can't redirect
// its login.
func (c *Config) Lookup(aliases ...string) Settings {
	s, _ := c.lookup(sshconfig.Query{}, "", false, aliases)
	return s
}

// lookup returns the settings of the first alias that a block names, or else of the last alias. The
// result complete is false if all redirecting options were left out. The address is the host's
// address without a configuration, if that is known.
func (c *Config) lookup(q sshconfig.Query, address string, wildcard bool, aliases []string) (s Settings, complete bool) {
	if c.empty() {
		return s, false
	}
	for i, alias := range aliases {
		q.Host, q.Nickname, q.Basic = alias, address != "" && alias != address, c.basic
		last := i == len(aliases)-1
		// Only a block of the basic view lets "Host *" redirect a host. An existing inventory may
		// depend on a login that the other blocks, such as those of the system's file, did not change.
		if all := last && wildcard && !c.basic; !all && !c.Basic().Names(alias) {
			limited := q
			limited.Skip = redirecting
			switch r := c.files.Evaluate(limited); {
			case !r.Named && !last:
				continue
			case !r.Named || !wildcard:
				return c.settings(r, q), r.Named
			}
		}
		return c.settings(c.files.Evaluate(q), q), true
	}
	return s, false
}

// GeneralLogin returns the user and the port of "Host *", if Lookup leaves them out for this alias.
func (c *Config) GeneralLogin(alias string) (user string, port int) {
	if c.Names(alias) {
		return "", 0
	}
	s, _ := c.lookup(sshconfig.Query{}, "", true, []string{alias})
	return s.User, s.Port
}

// Open specifies which settings of a Target the user has not set explicitly. Config.Complete may
// fill in each setting whose field is true.
type Open struct {
	Address, Port, User, KeyFiles, KnownHosts, Bastion bool
	// Wildcard applies all settings of "Host *", as ssh does. See Config.Lookup.
	Wildcard bool
}

// Complete fills in the unset settings of t, including its jump hosts, from the SSH configuration.
// The argument of type Open specifies which settings are unset. The aliases are the names under
// which the configuration may list the host, in the order in which to try them.
func (c *Config) Complete(t Target, open Open, aliases ...string) Target {
	if c.empty() {
		return t
	}
	t, jumps := c.complete(t, open, aliases)
	if open.Bastion {
		t.Bastion = c.lastJumpHost(t, open, jumps, 0)
	}
	return t
}

// complete is Complete without the jump hosts, which it returns.
func (c *Config) complete(t Target, open Open, aliases []string) (Target, []Jump) {
	q := sshconfig.Query{DefaultUser: t.User}
	if !open.User {
		q.User = t.User
	}
	if !open.Port {
		q.Port = t.Port
	}
	s, complete := c.lookup(q, t.Address, open.Wildcard, aliases)
	t.Untaken, t.Certificates, t.LoginOptions = s.Untaken, s.Certificates, s.LoginOptions
	t.User, t.Port = cmp.Or(s.User, t.User), cmp.Or(s.Port, t.Port)
	t.DefaultTimeout = t.DefaultTimeout && s.Timeout == 0
	if s.Timeout > t.timeout() {
		t.Timeout = s.Timeout
	}
	if open.Address {
		t.Address = cmp.Or(s.HostName, t.Address)
	}
	switch {
	case !open.KnownHosts:
		t.MoreKnownHosts, t.KnownHostsCommand, t.AcceptNew = nil, nil, false
	case complete:
		t.KnownHosts = cmp.Or(s.KnownHosts, t.KnownHosts)
	case s.KnownHosts != "" && !c.basic:
		t.MoreKnownHosts = append(t.MoreKnownHosts, s.KnownHosts)
	}
	if open.KeyFiles {
		t.Identities = s.Identities
		if (len(s.Identities) == 0 || !complete) && (!c.basic || os.Getenv("SSH_AUTH_SOCK") == "") {
			t.DefaultKeys = c.defaultKeys()
		}
		t.IdentitiesOnly = s.IdentitiesOnly && (!c.basic || len(s.Identities) > 0)
	}
	if open.Bastion {
		t.ProxyCommand = s.ProxyCommand
	}
	return t, s.Jumps
}

// defaultKeys returns the paths of ssh's default key files, such as ~/.ssh/id_rsa. It omits keys
// that have neither a private nor a public file.
func (c *Config) defaultKeys() []string {
	var keys []string
	for _, name := range []string{"id_rsa", "id_ecdsa", "id_ecdsa_sk", "id_ed25519", "id_ed25519_sk"} {
		if path := filepath.Join(c.files.Home, ".ssh", name); exists(path) || exists(path+".pub") {
			keys = append(keys, path)
		}
	}
	return keys
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func bastionName(address string) string { return "bastion " + address }

// lastJumpHost converts a ProxyJump list to a chain of Targets and returns the last jump host,
// which connects directly to t. Each Bastion field in the chain points to the previous jump host.
// It returns nil if the list is empty.
//
// A jump host has its own settings, as in ssh. The key files and the known_hosts file that the
// inventory sets for t are also valid for it.
func (c *Config) lastJumpHost(t Target, open Open, jumps []Jump, depth int) *Target {
	if len(jumps) == 0 || depth > maxBastions+1 {
		return nil
	}
	last, earlier := jumps[len(jumps)-1], jumps[:len(jumps)-1]
	if t.Name == bastionName(last.Address) && (last.Port == 0 || last.Port == t.Port) {
		return nil // the jump host matched its own ProxyJump line, as with "Host *.example.com"
	}
	hop := Target{
		Name: bastionName(last.Address), Address: last.Address, Port: last.Port, User: cmp.Or(last.User, LocalUser()),
		KeyFiles: t.KeyFiles, Agent: t.Agent, KnownHosts: filepath.Join(c.files.Home, ".ssh", "known_hosts"), Timeout: t.Timeout,
	}
	usual := hop.KnownHosts
	if !open.KnownHosts || c.basic {
		hop.KnownHosts = cmp.Or(t.KnownHosts, usual)
	}
	hop, own := c.complete(hop, Open{
		Address: true, Port: last.Port == 0, User: last.User == "", KeyFiles: true, KnownHosts: true, Wildcard: open.Wildcard,
		Bastion: len(earlier) == 0, // only the first jump host may have its own proxy
	}, []string{last.Address})
	if !open.KnownHosts && hop.KnownHosts == t.KnownHosts {
		hop.MoreKnownHosts = append(hop.MoreKnownHosts, usual)
	}
	if len(hop.Identities) == 0 && c.basic {
		hop.Identities, hop.IdentitiesOnly, hop.Certificates = t.Identities, t.IdentitiesOnly, t.Certificates
	}
	if len(earlier) == 0 && !slices.ContainsFunc(own, func(j Jump) bool { return strings.EqualFold(j.Address, last.Address) && j.Port == last.Port }) {
		earlier = own
	}
	hop.Bastion = c.lastJumpHost(hop, open, earlier, depth+1)
	return &hop
}
