package inventory

import (
	"encoding/base64"
	"net/netip"
	"regexp"
	"strings"
	"time"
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
	Defaulted   Defaulted
}

// Defaulted marks the SSH settings that the inventory does not set. For these settings, kinstall
// uses the values from the user's SSH configuration when it connects.
type Defaulted struct{ User, Port, KeyFiles, KnownHosts, Become, Bastion bool }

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
func sshBlock(inHost bool) *block {
	b := &block{
		name: "ssh",
		doc:  "SSH access to the hosts. An ssh block inside a host block overrides individual attributes for that host.",
		example: `ssh {
  user        = "debian"
  key_file    = "~/.ssh/id_ed25519"
  known_hosts = "known_hosts"

  bastion {
    address = "gate.example.com"
  }
}`,
		attrs: []attr{
			{name: "address", kind: text("name or address", loginAddress), computed: "the host's address",
				doc:     "The address for SSH, if it differs from the host's cluster address: an IP address, a DNS name or a Host from ~/.ssh/config (see [SSH](../guides/ssh.md)). Valid only inside a host block.",
				example: `"huashan.mgmt.example.com"`},
			{name: "user", kind: text("login name", login), fallback: `"root"`,
				doc:     "Login name on the hosts.",
				example: `"debian"`},
			{name: "port", kind: port(), fallback: `22`,
				doc: "Port of sshd."},
			{name: "key_file", kind: singlePath(), alias: true,
				field:   "KeyFiles",
				doc:     "Private key for the login. Shorthand for key_files with one element.",
				example: `"~/.ssh/id_ed25519"`},
			{name: "key_files", kind: pathList(),
				doc:     "Private keys for the login, used in this order.",
				example: `["~/.ssh/id_ed25519"]`},
			{name: "agent", kind: boolean(), computed: "true when there is no key file",
				doc:     "Whether to use keys from the SSH agent at SSH_AUTH_SOCK.",
				example: `true`},
			{name: "known_hosts", kind: filePath(), fallback: `"~/.ssh/known_hosts"`,
				doc:     "File of host keys in OpenSSH's format, including @cert-authority lines. kinstall always verifies host keys.",
				example: `"known_hosts"`},
			{name: "fingerprint", kind: text("fingerprint", fingerprint),
				doc:     "Fingerprint of the host key, instead of an entry in known_hosts. Valid only inside a host block.",
				example: `"SHA256:uNiVztksCsDhcc0u9e8BrrQXVUpKZIDTMczCvj3tD2s"`},
			{name: "become", kind: boolean(), computed: "true when user is not root",
				doc:     "Whether to run privileged commands with sudo. See [sudo with a password](../guides/ssh.md#sudo-with-a-password).",
				example: `true`},
			{name: "timeout", kind: duration(time.Second), fallback: `"10s"`,
				doc: "Timeout of one connection attempt."},
		},
		blocks: []*block{bastionBlock()},
	}
	if !inHost {
		for i := range b.attrs {
			switch b.attrs[i].name {
			case "fingerprint":
				b.attrs[i].refusal = problemf(misplacedFingerprint, "fingerprint is set in the top-level ssh block, which applies to all hosts.")
			case "address":
				b.attrs[i].refusal = problemf(unknownAttribute, "address is set in the top-level ssh block, but each host needs its own address.").
					advise("Move it into an ssh block inside that host's block.")
			}
		}
		return b
	}
	b.doc = "SSH settings for this host. Attributes that you don't set here come from the top-level ssh block."
	b.example = ""
	for i := range b.attrs {
		if b.attrs[i].name != "fingerprint" && b.attrs[i].name != "address" {
			b.attrs[i].example = b.attrs[i].shown()
			b.attrs[i].fallback, b.attrs[i].computed = "", "from the top-level ssh block"
		}
		if b.attrs[i].alias {
			b.attrs[i].computed = ""
		}
	}
	return b
}

func bastionBlock() *block {
	return &block{
		name: "bastion",
		doc:  "A bastion (jump host). kinstall verifies its host key too. In a host's ssh block, it completely replaces the top-level bastion; set address = \"\" there to connect directly.",
		attrs: []attr{
			{name: "address", kind: text("name or address", bastionAddress), required: true,
				doc:     "The bastion's IP address or DNS name.",
				example: `"gate.example.com"`},
			{name: "port", kind: port(), fallback: `22`,
				doc: "The bastion's SSH port."},
			{name: "user", kind: text("login name", login), computed: "user of the enclosing ssh block",
				doc:     "Login name on the bastion.",
				example: `"jump"`},
			{name: "key_file", kind: singlePath(), alias: true,
				field:   "KeyFiles",
				doc:     "Private key for the login. Shorthand for key_files with one element.",
				example: `"~/.ssh/id_ed25519"`},
			{name: "key_files", kind: pathList(), computed: "key_files of the enclosing ssh block",
				doc:     "Private keys for the login.",
				example: `["~/.ssh/id_ed25519"]`},
			{name: "known_hosts", kind: filePath(), computed: "known_hosts of the enclosing ssh block",
				doc:     "File of host keys.",
				example: `"known_hosts"`},
			{name: "fingerprint", kind: text("fingerprint", fingerprint),
				doc:     "Fingerprint of the bastion's host key, instead of an entry in known_hosts.",
				example: `"SHA256:uNiVztksCsDhcc0u9e8BrrQXVUpKZIDTMczCvj3tD2s"`},
		},
	}
}

// completeSSH fills in the top-level ssh block and the ssh block of each host. A host's own values
// override the top-level block, which overrides the defaults. Values that depend on other fields
// (agent, become, bastion) are set last.
func (d *decoder) completeSSH(common *SSH, hosts []*hostDecl) {
	b := sshBlock(false)
	for _, h := range hosts {
		for _, a := range b.attrs {
			mine, theirs := a.at(&h.SSH), a.at(common)
			if !d.isSet(mine) && d.isSet(theirs) {
				copyField(mine, theirs)
				d.src[mine] = d.src[theirs]
				d.bad[mine] = d.bad[theirs]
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

func (d *decoder) finishSSH(b *block, ssh *SSH) {
	ssh.Defaulted.User, ssh.Defaulted.Port, ssh.Defaulted.Become = !d.isSet(&ssh.User), !d.isSet(&ssh.Port), !d.isSet(&ssh.Become)
	ssh.Defaulted.KeyFiles, ssh.Defaulted.KnownHosts = !d.isSet(&ssh.KeyFiles), !d.isSet(&ssh.KnownHosts)
	d.defaults(b, ssh)
	if !d.isSet(&ssh.Agent) {
		ssh.Agent = len(ssh.KeyFiles) == 0
	}
	if !d.isSet(&ssh.Become) {
		ssh.Become = ssh.User != "root"
	}
	jump := ssh.Bastion
	if jump == nil {
		return
	}
	jump.Defaulted = Defaulted{User: !d.isSet(&jump.User), Port: !d.isSet(&jump.Port),
		KeyFiles: !d.isSet(&jump.KeyFiles) && ssh.Defaulted.KeyFiles, KnownHosts: !d.isSet(&jump.KnownHosts) && ssh.Defaulted.KnownHosts}
	if !d.isSet(&jump.User) {
		jump.User = ssh.User
	}
	if !d.isSet(&jump.KeyFiles) {
		jump.KeyFiles = ssh.KeyFiles
	}
	if !d.isSet(&jump.KnownHosts) {
		jump.KnownHosts = ssh.KnownHosts
	}
	if jump.Address == "" && d.good(&jump.Address) {
		ssh.Bastion = nil
	}
}

var login = matching(`^[A-Za-z_][A-Za-z0-9_.-]{0,31}$`, invalidUser, "is not a login name.", "")

// loginNameForm matches DNS names and Host aliases from an SSH configuration.
var loginNameForm = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?$`)

// loginAddress validates the address for SSH: an IP address, a DNS name or a Host alias. The value
// can't begin with "-", so it can't be mistaken for a command-line option.
func loginAddress(s string) *problem {
	if _, err := netip.ParseAddr(s); err != nil && loginNameForm.MatchString(s) && strings.Trim(s[strings.LastIndexByte(s, '.')+1:], "0123456789") != "" {
		return nil
	}
	f := addressOrName(s)
	if f != nil {
		f.advise("Write an IP address or a name, as you would for the ssh command.")
	}
	return f
}

// bastionAddress accepts an IP address, a DNS name, or "". The empty string turns off the bastion
// that a host would inherit from the top-level ssh block.
func bastionAddress(s string) *problem {
	if s == "" {
		return nil
	}
	return addressOrName(s)
}

func fingerprint(s string) *problem {
	rest, ok := strings.CutPrefix(s, "SHA256:")
	if ok {
		if sum, err := base64.RawStdEncoding.Strict().DecodeString(rest); err == nil && len(sum) == 32 {
			return nil
		}
	}
	f := problemf(invalidFingerprint, "%s is not a fingerprint: expected \"SHA256:\" and 43 characters of base64.", quote(s))
	if strings.HasPrefix(s, "MD5:") {
		f.advise("MD5 is no longer accepted; `ssh-keygen -lf KEY.pub` prints the SHA256 form.")
	}
	return f
}
