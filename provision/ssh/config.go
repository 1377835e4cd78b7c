package ssh

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kevinburke/ssh_config"
)

// Config holds the connection settings from the user's ssh_config(5). The zero value is empty.
type Config struct {
	root *configFile
	home string
}

// Settings are a Config's values for one host. Zero fields are unset.
type Settings struct {
	HostName   string
	Port       int
	User       string
	KnownHosts string
	// Identities and IdentitiesOnly are as in Target.
	Identities     []string
	IdentitiesOnly bool
	// Certificates are the paths of CertificateFile.
	Certificates []string
	// ProxyCommand still has the tokens that depend on the final target, such as %h.
	ProxyCommand string
	// Jumps are the jump hosts, in dial order.
	Jumps []Jump
	// Untaken lists unsupported lines that may affect the host, such as "~/.ssh/config:7
	// (HostKeyAlias)".
	Untaken []string
}

// A Jump is one host in a ProxyJump line. Its address may be an alias that has its own settings in
// the SSH configuration.
type Jump struct {
	Address, User string
	Port          int
}

// configFile is one file and the files that it includes.
type configFile struct {
	path   string
	blocks []configBlock
}

// configBlock is the section after a Host or Match line.
type configBlock struct {
	*ssh_config.Host
	// unsupported is the file and line of the block's Match condition, if kinstall can't evaluate
	// that condition. The block's settings are then ignored.
	unsupported string
	included    map[ssh_config.Node][]*configFile
}

const (
	maxIncludes = 16 // nesting depth, as in OpenSSH
	includeWord = "KinstallInclude"
)

// ReadConfig reads a file such as ~/.ssh/config. A missing file is an empty Config. Errors name the
// path and line.
func ReadConfig(path string) (*Config, error) {
	c := &Config{home: filepath.Dir(filepath.Dir(path))}
	root, err := c.read(path, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	c.root = root
	return c, nil
}

var (
	directive    = regexp.MustCompile(`(?i)^[ \t]*(host|match|include)(?:[ \t]*=[ \t]*|[ \t]+)(.*?)[ \t\r]*$`)
	proxyCommand = regexp.MustCompile(`(?i)^[ \t]*proxycommand(?:[ \t]*=[ \t]*|[ \t]+)(.*?)[ \t\r]*$`)
	// badLine matches lines that package ssh_config accepts but OpenSSH rejects.
	badLine = regexp.MustCompile(`(?i)^[ \t]*(?:[a-z0-9]+[ \t=]*|port[ \t=]+[^0-9 \t="].*)\r?$`)
	// configPlace matches the "(LINE, COLUMN): " prefix in the errors of package ssh_config.
	configPlace = regexp.MustCompile(`^\((\d+), \d+\): (?:ssh_config: )?`)
)

// read parses one configuration file. It rewrites Include and Match lines before package ssh_config
// sees them, and handles those lines itself. The reason is that, for included files, ssh_config
// does not report which file has an error or which blocks match a host. A Match line is supported
// only if its condition is equivalent to a Host line.
func (c *Config) read(path string, depth int) (*configFile, error) {
	if depth > maxIncludes {
		return nil, fmt.Errorf("%s: Include is nested more than %d levels deep", path, maxIncludes)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	// This slice holds the value of configBlock.unsupported for each block. Block 0 is the text
	// before the first Host line.
	untaken := []string{""}
	lines := strings.Split(string(content), "\n")
	for i, line := range lines {
		if badLine.MatchString(line) {
			return nil, fmt.Errorf("%s:%d: %q is not a keyword followed by a value", path, i+1, strings.TrimSpace(line))
		}
		if command := proxyCommand.FindStringSubmatch(line); command != nil { // a shell command may contain "#" and quotes
			lines[i] = "ProxyCommand " + url.QueryEscape(command[1])
		}
		found := directive.FindStringSubmatch(line)
		if found == nil {
			continue
		}
		switch strings.ToLower(found[1]) {
		case "include":
			lines[i] = includeWord + " " + found[2]
		case "host":
			lines[i] = "Host " + strings.ReplaceAll(found[2], `"`, "")
			untaken = append(untaken, "")
		case "match":
			patterns, ok := matchPatterns(found[2])
			lines[i] = "Host " + patterns
			if ok {
				untaken = append(untaken, "")
			} else {
				untaken = append(untaken, fmt.Sprintf("%s:%d (Match)", path, i+1))
			}
		}
	}
	parsed, err := ssh_config.DecodeBytes([]byte(strings.Join(lines, "\n")))
	if err != nil {
		text := strings.TrimSpace(err.Error())
		if at := configPlace.FindStringSubmatch(text); at != nil {
			return nil, fmt.Errorf("%s:%s: %s", path, at[1], text[len(at[0]):])
		}
		return nil, fmt.Errorf("%s: %s", path, text)
	}
	file := &configFile{path: path}
	for i, host := range parsed.Hosts {
		block := configBlock{Host: host, included: map[ssh_config.Node][]*configFile{}}
		if i < len(untaken) {
			block.unsupported = untaken[i]
		}
		for _, node := range host.Nodes {
			kv, ok := node.(*ssh_config.KV)
			if !ok || kv.Key != includeWord {
				continue
			}
			for _, pattern := range strings.Fields(kv.Value) {
				pattern = c.expand(strings.Trim(pattern, `"`))
				if !filepath.IsAbs(pattern) {
					pattern = filepath.Join(c.home, ".ssh", pattern)
				}
				paths, err := filepath.Glob(pattern)
				if err != nil {
					return nil, fmt.Errorf("%s:%d: %s: %w", path, kv.Pos().Line, pattern, err)
				}
				for _, p := range paths {
					more, err := c.read(p, depth+1)
					if err != nil {
						return nil, err
					}
					block.included[node] = append(block.included[node], more)
				}
			}
		}
		file.blocks = append(file.blocks, block)
	}
	return file, nil
}

// matchPatterns converts the conditions of a Match line to Host patterns. If the conditions test
// more than host names, ok is false and the patterns cover all hosts that might match.
func matchPatterns(conditions string) (patterns string, ok bool) {
	conditions, _, _ = strings.Cut(conditions, " #")
	words := strings.Fields(strings.ReplaceAll(conditions, "=", " "))
	if len(words) == 1 && strings.EqualFold(words[0], "all") {
		return "*", true
	}
	for i, word := range words {
		if i+1 < len(words) && (strings.EqualFold(word, "host") || strings.EqualFold(word, "originalhost")) {
			return strings.ReplaceAll(strings.Trim(words[i+1], `"`), ",", " "), i == 0 && len(words) == 2
		}
	}
	return "*", false
}

// The method "names" reports whether a block matches alias with a pattern other than "*".
func (b configBlock) names(alias string) bool {
	return slices.ContainsFunc(b.Patterns, func(p *ssh_config.Pattern) bool {
		return strings.Trim(p.String(), "*") != "" && (&ssh_config.Host{Patterns: []*ssh_config.Pattern{p}}).Matches(alias)
	})
}

// visit runs the callback for every configuration line that applies to alias, in order. It reports
// whether any block matches alias with a pattern other than "*".
func (f *configFile) visit(alias string, line func(place, key, value string)) (named bool) {
	for _, b := range f.blocks {
		switch {
		case !b.Matches(alias):
			continue
		case b.unsupported != "":
			line(b.unsupported, "match", "")
			continue
		}
		named = named || b.names(alias)
		for _, node := range b.Nodes {
			for _, more := range b.included[node] {
				named = more.visit(alias, line) || named
			}
			if kv, ok := node.(*ssh_config.KV); ok && kv.Key != includeWord {
				line(fmt.Sprintf("%s:%d (%s)", f.path, kv.Pos().Line, kv.Key), strings.ToLower(kv.Key), kv.Value)
			}
		}
	}
	return named
}

// Lookup returns the settings that `ssh ALIAS` would use. It uses the first alias that matches a
// Host pattern other than "*". If no alias does, Lookup takes only the keys and certificates from
// "Host *". A configuration that does not mention a host therefore can't redirect its login.
func (c *Config) Lookup(aliases ...string) Settings {
	var general Settings
	if c == nil || c.root == nil {
		return general
	}
	for _, alias := range aliases {
		settings, named := c.settings(alias, false)
		if named {
			return settings
		}
		general = settings
	}
	if len(general.Identities) > 0 && os.Getenv("SSH_AUTH_SOCK") == "" { // they add to the default keys
		general.Identities = append(general.Identities, slices.DeleteFunc(c.defaultKeys(), func(key string) bool { return slices.Contains(general.Identities, key) })...)
	}
	return general
}

// GeneralLogin returns the user and the port of "Host *", if Lookup leaves them out for this alias.
func (c *Config) GeneralLogin(alias string) (user string, port int) {
	if c == nil || c.root == nil {
		return "", 0
	}
	if s, named := c.settings(alias, true); !named {
		return s.User, s.Port
	}
	return "", 0
}

// settings returns the settings of an alias, and whether a pattern other than "*" matches it. If
// none does, it returns only the keys, unless all is true.
func (c *Config) settings(alias string, all bool) (Settings, bool) {
	var s Settings
	var identities, certificates, general []string
	first := map[string]string{}
	named := c.root.visit(alias, func(place, key, value string) {
		switch _, said := first[key]; {
		case key == "match":
			s.Untaken = append(s.Untaken, place)
		case key == "identityfile":
			identities = append(identities, value)
		case key == "certificatefile":
			certificates = append(certificates, value)
		case said:
		case key == "proxyjump" && first["proxycommand"] != "", key == "proxycommand" && first["proxyjump"] != "":
		default:
			first[key] = value
			switch key { // unsupported options that ssh may need to reach the host
			case "identityagent", "pkcs11provider", "securitykeyprovider", "hostkeyalias", "knownhostscommand":
				if !strings.EqualFold(value, "none") {
					s.Untaken = append(s.Untaken, place)
				}
			}
		}
		if slices.Contains([]string{"user", "port", "proxyjump", "proxycommand"}, key) {
			general = append(general, strings.TrimSuffix(place, ")")+" for all machines)")
		}
	})
	if !named && !all { // only the keys apply, because they can't redirect a login that works
		s.Untaken = general
		clear(first)
	}

	s.HostName = strings.NewReplacer("%%", "%", "%h", alias).Replace(first["hostname"])
	s.User = first["user"]
	s.Port, _ = strconv.Atoi(first["port"])
	s.IdentitiesOnly = strings.EqualFold(first["identitiesonly"], "yes")
	host := alias
	if s.HostName != "" {
		host = s.HostName
	}
	local := localUser()
	tokens := strings.NewReplacer("%%", "%", "%d", c.home, "%h", host, "%n", alias, "%p", strconv.Itoa(cmp.Or(s.Port, defaultPort)), "%r", s.User, "%u", local)
	for _, file := range identities {
		if !strings.EqualFold(file, "none") {
			s.Identities = append(s.Identities, c.expand(tokens.Replace(file)))
		}
	}
	for _, file := range certificates {
		s.Certificates = append(s.Certificates, c.expand(tokens.Replace(file)))
	}
	if command, _ := url.QueryUnescape(first["proxycommand"]); !strings.EqualFold(command, "none") {
		s.ProxyCommand = strings.NewReplacer("%%", "%%", "%n", alias).Replace(command)
	}
	for _, file := range strings.Fields(first["userknownhostsfile"]) {
		// Users set /dev/null to disable host key checks, but kinstall always checks.
		if file = c.expand(tokens.Replace(file)); file == os.DevNull || strings.EqualFold(file, "none") {
			continue
		}
		if _, err := os.Stat(file); s.KnownHosts == "" || err == nil {
			s.KnownHosts = file
			if err == nil {
				break
			}
		}
	}
	if jumps := first["proxyjump"]; jumps != "" && !strings.EqualFold(jumps, "none") {
		for _, jump := range strings.Split(jumps, ",") {
			s.Jumps = append(s.Jumps, parseJump(strings.TrimSpace(jump), tokens))
		}
	}
	return s, named
}

// parseJump parses [USER@]HOST[:PORT], with an optional ssh:// prefix.
func parseJump(text string, tokens *strings.Replacer) Jump {
	j := Jump{Address: strings.TrimSuffix(strings.TrimPrefix(tokens.Replace(text), "ssh://"), "/")}
	if at := strings.LastIndexByte(j.Address, '@'); at >= 0 {
		j.User, j.Address = j.Address[:at], j.Address[at+1:]
	}
	if colon := strings.LastIndexByte(j.Address, ':'); colon >= 0 && (strings.Count(j.Address, ":") == 1 || j.Address[colon-1] == ']') {
		if port, err := strconv.Atoi(j.Address[colon+1:]); err == nil {
			j.Port, j.Address = port, j.Address[:colon]
		}
	}
	j.Address = strings.Trim(j.Address, "[]")
	return j
}

func (c *Config) expand(path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		return filepath.Join(c.home, rest)
	}
	return path
}

// localUser returns ssh's default login user.
func localUser() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return os.Getenv("USER")
}

// Complete fills in the unset settings of t, including its jump hosts, from the SSH configuration.
// The argument of type Open specifies which settings are unset. The aliases are the names under
// which the configuration may list the host, in the order in which to try them.
func (c *Config) Complete(t Target, open Open, aliases ...string) Target {
	s := c.Lookup(aliases...)
	t.Untaken, t.Certificates = s.Untaken, s.Certificates
	if open.Address && s.HostName != "" {
		t.Address = s.HostName
	}
	if open.Port && s.Port != 0 {
		t.Port = s.Port
	}
	if open.User && s.User != "" {
		t.User = s.User
	}
	if open.KnownHosts && s.KnownHosts != "" {
		t.KnownHosts = s.KnownHosts
	}
	if open.KeyFiles {
		t.Identities, t.IdentitiesOnly = s.Identities, s.IdentitiesOnly && len(s.Identities) > 0
		if len(s.Identities) == 0 && c != nil && os.Getenv("SSH_AUTH_SOCK") == "" {
			t.Identities = c.defaultKeys()
		}
	}
	if open.Bastion {
		t.Bastion, t.ProxyCommand = c.lastJumpHost(t, s.Jumps, 0), s.ProxyCommand
	}
	return t
}

// defaultKeys returns the paths of ssh's default key files, such as ~/.ssh/id_rsa. It omits files
// that don't exist.
func (c *Config) defaultKeys() []string {
	var keys []string
	for _, name := range []string{"id_rsa", "id_ecdsa", "id_ed25519"} {
		path := filepath.Join(c.home, ".ssh", name)
		if _, err := os.Stat(path); err == nil {
			keys = append(keys, path)
		}
	}
	return keys
}

// Open specifies which settings of a Target the user has not set explicitly. Config.Complete may
// fill in each setting whose field is true.
type Open struct{ Address, Port, User, KeyFiles, KnownHosts, Bastion bool }

func bastionName(address string) string { return "bastion " + address }

// lastJumpHost converts a ProxyJump list to a chain of Targets and returns the last jump host,
// which connects directly to t. Each Bastion field in the chain points to the previous jump host.
// It returns nil if the list is empty.
func (c *Config) lastJumpHost(t Target, jumps []Jump, depth int) *Target {
	if len(jumps) == 0 || depth > maxBastions+1 {
		return nil
	}
	last := jumps[len(jumps)-1]
	if t.Name == bastionName(last.Address) {
		return nil // the jump host matched its own ProxyJump line, as with "Host *.example.com"
	}
	s := c.Lookup(last.Address)
	hop := Target{
		Name: bastionName(last.Address), Address: last.Address, Port: last.Port, User: last.User,
		KeyFiles: t.KeyFiles, Agent: t.Agent, KnownHosts: t.KnownHosts, Timeout: t.Timeout,
	}
	if hop.KnownHosts == "" { // t has a pinned fingerprint, which does not apply to the jump host
		hop.KnownHosts = c.expand("~/.ssh/known_hosts")
	}
	open := Open{Address: true, Port: hop.Port == 0, User: hop.User == "", KeyFiles: len(hop.KeyFiles) == 0, KnownHosts: true}
	hop = c.Complete(hop, open, last.Address)
	if hop.User == "" {
		hop.User = localUser()
	}
	if len(hop.KeyFiles) == 0 && len(hop.Identities) == 0 {
		hop.Identities, hop.IdentitiesOnly, hop.Certificates = t.Identities, t.IdentitiesOnly, t.Certificates
	}
	if len(jumps) == 1 {
		jumps, hop.ProxyCommand = s.Jumps, s.ProxyCommand // the first jump host may have its own proxy
	} else {
		jumps = jumps[:len(jumps)-1]
	}
	hop.Bastion = c.lastJumpHost(hop, jumps, depth+1)
	return &hop
}
