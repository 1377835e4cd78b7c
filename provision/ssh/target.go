package ssh

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	defaultPort    = 22
	defaultTimeout = 15 * time.Second
)

// Target describes how to reach one host and verify its identity. A zero field selects its default.
type Target struct {
	// Name is the host's name in the inventory. Errors begin with it.
	Name string
	// Address is an IP address or a DNS name, resolved on the machine that
	// opens the TCP connection (the bastion, where there is one).
	Address string
	// Port is sshd's TCP port, 22 by default.
	Port int
	// User is the login user. Required.
	User string

	// KeyFiles are private keys in any format that ssh-keygen writes, tried in order. A leading
	// "~/" is the user's home directory.
	KeyFiles []string
	// Agent also offers the keys of the SSH agent, after KeyFiles. A key file
	// with a passphrase needs the agent or Options.Keyring.
	Agent bool
	// Identities are key files from the user's SSH configuration, tried after KeyFiles. Unusable
	// files are skipped. If a file holds a public key, the matching key in the agent is used.
	Identities []string
	// IdentitiesOnly limits the agent's keys to those named in KeyFiles and Identities.
	IdentitiesOnly bool
	// Certificates are files with certificates of the login keys. As in ssh, the certificate
	// KEY-cert.pub of each key file is also used.
	Certificates []string

	// Set exactly one of KnownHosts and Fingerprint.

	// KnownHosts is the path of an OpenSSH known_hosts file; "~/" is allowed. Host certificates
	// signed by its CAs are accepted.
	KnownHosts string
	// Fingerprint is a pinned host key, as printed by ssh-keygen -l: "SHA256:…".
	Fingerprint string

	// Become runs privileged commands through sudo. It has no effect when User is root.
	Become bool
	// Bastion is the host through which this one is reached, or nil. All hosts
	// with an equal Bastion share one connection to it.
	Bastion *Target
	// ProxyCommand is a shell command whose standard input and output replace the TCP connection. It
	// may have the tokens %h, %p and %r. It is ignored if Bastion is set.
	ProxyCommand string
	// Timeout limits one attempt to connect and authenticate. The default is 15 s.
	Timeout time.Duration
	// DefaultTimeout is true if the user has not chosen Timeout. Options.TCPTimeout then applies.
	DefaultTimeout bool
	// Untaken lists the lines of the user's SSH configuration that kinstall does not use. If
	// the connection fails, the error's hint names these lines as a possible cause.
	Untaken []string

	LoginOptions
}

// LoginOptions are the settings of a Target that only the user's SSH configuration provides. See
// ssh_config(5) for the options in parentheses.
type LoginOptions struct {
	// Refusal is the reason why the configuration forbids the connection, or "".
	Refusal string
	// Network is "tcp4" or "tcp6" (AddressFamily), or "" for both.
	Network string
	// BindAddress and BindInterface select the source address.
	BindAddress, BindInterface string
	// ProxyShell runs the ProxyCommand. The default is /bin/sh.
	ProxyShell string
	// ProxyPassesSocket says that the ProxyCommand returns a connected socket (ProxyUseFdpass).
	ProxyPassesSocket bool

	// AgentSocket replaces Options.AgentSocket (IdentityAgent). "none" turns the agent off.
	AgentSocket string
	// DefaultKeys are like Identities, but are tried after the agent's keys.
	DefaultKeys []string
	// BatchMode forbids a prompt for a passphrase.
	BatchMode bool

	// HostKeyAlias replaces the address and the port in known_hosts and in host certificates.
	HostKeyAlias string
	// MoreKnownHosts are read together with KnownHosts. They may be missing, and are never changed.
	MoreKnownHosts []string
	// KnownHostsCommand prints more lines. Its words may have the tokens %f, %H, %I, %K and %t.
	KnownHostsCommand []string
	// RevokedHostKeys are files of public keys, or key revocation lists.
	RevokedHostKeys []string
	// AcceptNew is Options.TrustOnFirstUse for this host (StrictHostKeyChecking accept-new).
	AcceptNew bool
	// KnownKeysOnly turns trust on first use off for this host.
	KnownKeysOnly bool

	// Ciphers, MACs and KeyExchanges (KexAlgorithms) protect the connection.
	Ciphers, MACs, KeyExchanges AlgorithmList
	// HostKeyAlgorithms, KeyAlgorithms (PubkeyAcceptedAlgorithms) and CAAlgorithms
	// (CASignatureAlgorithms) limit signatures.
	HostKeyAlgorithms, KeyAlgorithms, CAAlgorithms AlgorithmList
	// MinRSABits is the minimum size of RSA keys (RequiredRSASize).
	MinRSABits int
}

const noAgent = "none"

var errRefused = errors.New("your SSH configuration refuses the connection")

// maxBastions limits a chain of bastions. A longer chain is treated as a cycle.
const maxBastions = 8

func (t *Target) name() string {
	if t.Name != "" {
		return t.Name
	}
	return t.Address
}

// hostPort returns "address:port" with IPv6 addresses in brackets.
func (t *Target) hostPort() string {
	port := t.Port
	if port == 0 {
		port = defaultPort
	}
	return net.JoinHostPort(t.Address, strconv.Itoa(port))
}

func (t *Target) timeout() time.Duration {
	if t.Timeout > 0 {
		return t.Timeout
	}
	return defaultTimeout
}

// validate rejects a target that can't verify its host key or has too many bastions. The inventory
// has validated everything else.
func (t *Target) validate() error {
	depth := 0
	for b := t; b != nil; b = b.Bastion {
		if depth++; depth > maxBastions+1 {
			return fmt.Errorf("%s: bastions: the chain has more than %d bastions, or a cycle", t.name(), maxBastions)
		}
	}
	if t.Refusal != "" {
		return fmt.Errorf("%s: %w: %s", t.name(), errRefused, t.Refusal)
	}
	if (t.KnownHosts == "") == (t.Fingerprint == "") {
		return fmt.Errorf("%s: the host key needs exactly one of known_hosts and fingerprint", t.name())
	}
	return nil
}

// key returns a string that is equal for targets that can share a connection.
func (t *Target) key() string {
	if t == nil {
		return ""
	}
	return fmt.Sprintf("%q %q %q %q %q %t %t %q %q %s %q %q %#v via(%s)", t.name(), t.hostPort(), t.User, t.KeyFiles, t.Identities,
		t.IdentitiesOnly, t.Agent, t.KnownHosts, t.Fingerprint, t.timeout(), t.Certificates, t.ProxyCommand, t.LoginOptions, t.Bastion.key())
}

// expandHome replaces a leading "~/" with the user's home directory.
func expandHome(path string) (string, error) {
	rest, ok := strings.CutPrefix(path, "~/")
	if !ok {
		return path, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("expand %s: %w", path, err)
	}
	return filepath.Join(home, rest), nil
}
