package inventory

import (
	"encoding/base64"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// SSH holds the settings for connecting to a host. In Host.SSH, the values from the top-level ssh
// block and the defaults are already filled in.
type SSH struct {
	Address     string        // IP address or name to connect to; set only for a host; "" means Host.Address
	User        string        // default "root"
	Port        int           // default 22
	KeyFiles    []string      // absolute paths of private keys
	Agent       bool          // use SSH_AUTH_SOCK; default: true when no key file is given
	KnownHosts  string        // absolute; default ~/.ssh/known_hosts
	Fingerprint string        // "SHA256:…" of the host key; set only for a host
	Become      bool          // run privileged commands with sudo; default: true unless User is root
	Bastion     *Bastion      // jump host, or nil
	Timeout     time.Duration // timeout of one connection attempt; default 10s
	// ConfigWildcard applies all settings of "Host *" in the user's SSH configuration.
	ConfigWildcard bool
	Defaulted      Defaulted
}

// Defaulted marks the SSH settings that the inventory does not set. For these settings, kinstall
// uses the values from the user's SSH configuration when it connects.
type Defaulted struct{ User, Port, KeyFiles, KnownHosts, Become, Bastion, Agent, Timeout bool }

// Bastion is the `bastion` block inside `ssh`: a jump host. Its host key is verified too.
type Bastion struct {
	Address     string // IP address or DNS name
	Port        int
	User        string
	KeyFiles    []string
	KnownHosts  string
	Fingerprint string
	Defaulted   Defaulted
}

// sshBlock returns the schema of the top-level ssh block or, if inHost is true, of the ssh block
// inside a host. Only the block inside a host accepts the attributes `address` and `fingerprint`.
// Its defaults come from the top-level block.
func sshBlock(inHost bool) *schema.Block {
	b := &schema.Block{
		Name: "ssh",
		Doc:  "SSH access to the hosts. An ssh block inside a host block overrides individual attributes for that host.",
		Example: `ssh {
  user        = "debian"
  key_file    = "~/.ssh/id_ed25519"
  known_hosts = "known_hosts"

  bastion {
    address = "gate.example.com"
  }
}`,
		Attrs: []schema.Attr{
			{Name: "address", Kind: schema.Text("name or address", loginAddress), Computed: "the host's address",
				Doc:     "The address for SSH, if it differs from the host's cluster address: an IP address, a DNS name or a Host from ~/.ssh/config (see [SSH](../guides/ssh.md)). Valid only inside a host block.",
				Example: `"huashan.mgmt.example.com"`},
			{Name: "user", Kind: schema.Text("login name", sshUser), Fallback: `"root"`,
				Doc:     "Login name on the hosts.",
				Example: `"debian"`},
			{Name: "port", Kind: schema.Port(), Fallback: `22`,
				Doc: "Port of sshd."},
			{Name: "key_file", Kind: schema.SinglePath(), Alias: true,
				Field:   "KeyFiles",
				Doc:     "Private key for the login. Shorthand for key_files with one element.",
				Example: `"~/.ssh/id_ed25519"`},
			{Name: "key_files", Kind: schema.PathList(),
				Doc:     "Private keys for the login, used in this order.",
				Example: `["~/.ssh/id_ed25519"]`},
			{Name: "agent", Kind: schema.Boolean(), Computed: "true when there is no key file",
				Doc:     "Whether to use keys from the SSH agent. Unless you set false, a key file that has a passphrase or belongs to a security key also works through the agent.",
				Example: `true`},
			{Name: "known_hosts", Kind: schema.FilePath(), Fallback: `"~/.ssh/known_hosts"`,
				Doc:     "File of host keys in OpenSSH's format, including @cert-authority lines. kinstall always verifies host keys.",
				Example: `"known_hosts"`},
			{Name: "fingerprint", Kind: schema.Text("fingerprint", fingerprint),
				Doc:     "Fingerprint of the host key, instead of an entry in known_hosts. Valid only inside a host block.",
				Example: `"SHA256:uNiVztksCsDhcc0u9e8BrrQXVUpKZIDTMczCvj3tD2s"`},
			{Name: "become", Kind: schema.Boolean(), Computed: "true when user is not root",
				Doc:     "Whether to run privileged commands with sudo. See [sudo with a password](../guides/ssh.md#sudo-with-a-password).",
				Example: `true`},
			{Name: "timeout", Kind: schema.Duration(time.Second), Fallback: `"10s"`,
				Doc: "Timeout of one connection attempt."},
			{Name: "config_wildcard", Kind: schema.Boolean(),
				Doc:     "Whether `Host *` in ~/.ssh/config may choose the address, port, user and proxy of hosts that no other entry names. See [SSH](../guides/ssh.md#settings-for-all-hosts).",
				Example: `true`},
		},
		Blocks: []*schema.Block{bastionBlock()},
	}
	if !inHost {
		for i := range b.Attrs {
			switch b.Attrs[i].Name {
			case "fingerprint":
				b.Attrs[i].Refusal = problem.MisplacedFingerprint.New("fingerprint is set in the top-level ssh block, which applies to all hosts.")
			case "address":
				b.Attrs[i].Refusal = problem.UnknownAttribute.New("address is set in the top-level ssh block, but each host needs its own address.").
					Advise("Move it into an ssh block inside that host's block.")
			}
		}
		return b
	}
	b.Doc = "SSH settings for this host. Attributes that you don't set here come from the top-level ssh block."
	b.Example = ""
	for i := range b.Attrs {
		if b.Attrs[i].Name != "fingerprint" && b.Attrs[i].Name != "address" {
			b.Attrs[i].Example = b.Attrs[i].Shown()
			b.Attrs[i].Fallback, b.Attrs[i].Computed = "", "from the top-level ssh block"
		}
		if b.Attrs[i].Alias {
			b.Attrs[i].Computed = ""
		}
	}
	return b
}

func bastionBlock() *schema.Block {
	return &schema.Block{
		Name: "bastion",
		Doc:  "A bastion (jump host). kinstall verifies its host key too. In a host's ssh block, it completely replaces the top-level bastion; set address = \"\" there to connect directly.",
		Attrs: []schema.Attr{
			{Name: "address", Kind: schema.Text("name or address", bastionAddress), Required: true,
				Doc:     "The bastion's IP address or DNS name.",
				Example: `"gate.example.com"`},
			{Name: "port", Kind: schema.Port(), Fallback: `22`,
				Doc: "The bastion's SSH port."},
			{Name: "user", Kind: schema.Text("login name", sshUser), Computed: "user of the enclosing ssh block",
				Doc:     "Login name on the bastion.",
				Example: `"jump"`},
			{Name: "key_file", Kind: schema.SinglePath(), Alias: true,
				Field:   "KeyFiles",
				Doc:     "Private key for the login. Shorthand for key_files with one element.",
				Example: `"~/.ssh/id_ed25519"`},
			{Name: "key_files", Kind: schema.PathList(), Computed: "key_files of the enclosing ssh block",
				Doc:     "Private keys for the login.",
				Example: `["~/.ssh/id_ed25519"]`},
			{Name: "known_hosts", Kind: schema.FilePath(), Computed: "known_hosts of the enclosing ssh block",
				Doc:     "File of host keys.",
				Example: `"known_hosts"`},
			{Name: "fingerprint", Kind: schema.Text("fingerprint", fingerprint),
				Doc:     "Fingerprint of the bastion's host key, instead of an entry in known_hosts.",
				Example: `"SHA256:uNiVztksCsDhcc0u9e8BrrQXVUpKZIDTMczCvj3tD2s"`},
		},
	}
}

// completeSSH fills in the top-level ssh block and the ssh block of each host. A host's own values
// override the top-level block, which overrides the defaults. Values that depend on other fields
// (agent, become, bastion) are set last.
func (d *decoder) completeSSH(common *SSH, hosts []*hostDecl) {
	b := sshBlock(false)
	for _, h := range hosts {
		for _, a := range b.Attrs {
			mine, theirs := a.At(&h.SSH), a.At(common)
			if !d.IsSet(mine) && d.IsSet(theirs) {
				schema.CopyField(mine, theirs)
				d.Src[mine] = d.Src[theirs]
				d.Bad[mine] = d.Bad[theirs]
			}
		}
	}
	common.Defaulted.Bastion = common.Bastion == nil
	d.finishSSH(b, common)
	for _, h := range hosts {
		written := h.SSH.Bastion != nil
		d.finishSSH(b, &h.SSH)
		if !written {
			h.SSH.Bastion, h.SSH.Defaulted.Bastion = common.Bastion, common.Defaulted.Bastion
		}
	}
}

func (d *decoder) finishSSH(b *schema.Block, ssh *SSH) {
	ssh.Defaulted.User, ssh.Defaulted.Port, ssh.Defaulted.Become = !d.IsSet(&ssh.User), !d.IsSet(&ssh.Port), !d.IsSet(&ssh.Become)
	ssh.Defaulted.KeyFiles, ssh.Defaulted.KnownHosts = !d.IsSet(&ssh.KeyFiles), !d.IsSet(&ssh.KnownHosts)
	ssh.Defaulted.Timeout = !d.IsSet(&ssh.Timeout)
	d.Defaults(b, ssh)
	if ssh.Defaulted.Agent = !d.IsSet(&ssh.Agent); ssh.Defaulted.Agent {
		ssh.Agent = len(ssh.KeyFiles) == 0
	}
	if !d.IsSet(&ssh.Become) {
		ssh.Become = ssh.User != "root"
	}
	jump := ssh.Bastion
	if jump == nil {
		return
	}
	jump.Defaulted = Defaulted{User: !d.IsSet(&jump.User), Port: !d.IsSet(&jump.Port),
		KeyFiles: !d.IsSet(&jump.KeyFiles) && ssh.Defaulted.KeyFiles, KnownHosts: !d.IsSet(&jump.KnownHosts) && ssh.Defaulted.KnownHosts}
	if !d.IsSet(&jump.User) {
		jump.User = ssh.User
	}
	if !d.IsSet(&jump.KeyFiles) {
		jump.KeyFiles = ssh.KeyFiles
	}
	if !d.IsSet(&jump.KnownHosts) {
		jump.KnownHosts = ssh.KnownHosts
	}
	if jump.Address == "" && d.Good(&jump.Address) {
		ssh.Bastion = nil
	}
}

var login = schema.Matching(`^[A-Za-z_][A-Za-z0-9_.-]{0,31}$`, problem.InvalidUser, "is not a login name.", "")

// sshUser also accepts the names of directory services, such as "ann@example.com".
var sshUser = schema.Matching(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}(@[A-Za-z][A-Za-z0-9.-]{0,252})?$`, problem.InvalidUser, "is not a login name.", "")

// loginNameForm matches DNS names and Host aliases from an SSH configuration.
var loginNameForm = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?$`)

// loginAddress validates the address for SSH: an IP address, a DNS name or a Host alias. The value
// can't begin with "-", so it can't be mistaken for a command-line option.
func loginAddress(s string) *problem.Problem {
	if _, err := netip.ParseAddr(s); err != nil && loginNameForm.MatchString(s) && strings.Trim(s[strings.LastIndexByte(s, '.')+1:], "0123456789") != "" {
		return nil
	}
	f := schema.AddressOrName(s)
	if f != nil {
		f.Advise("Write an IP address or a name, as you would for the ssh command.")
	}
	return f
}

// bastionAddress accepts an IP address, a DNS name, or "". The empty string turns off the bastion
// that a host would inherit from the top-level ssh block.
func bastionAddress(s string) *problem.Problem {
	if s == "" {
		return nil
	}
	return schema.AddressOrName(s)
}

func fingerprint(s string) *problem.Problem {
	rest, ok := strings.CutPrefix(s, "SHA256:")
	if ok {
		if sum, err := base64.RawStdEncoding.Strict().DecodeString(rest); err == nil && len(sum) == 32 {
			return nil
		}
	}
	f := problem.InvalidFingerprint.New("%s is not a fingerprint: expected \"SHA256:\" and 43 characters of base64.", problem.Quote(s))
	if strings.HasPrefix(s, "MD5:") {
		f.Advise("MD5 is no longer accepted; `ssh-keygen -lf KEY.pub` prints the SHA256 form.")
	}
	return f
}
