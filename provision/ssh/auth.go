package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// An identity is an SSH login key. The field "source" names the file or agent that provided the
// key.
type identity struct {
	gossh.Signer
	source string
}

func (i identity) String() string {
	return fmt.Sprintf("%s %s (%s)", i.PublicKey().Type(), gossh.FingerprintSHA256(i.PublicKey()), i.source)
}

// The function identities returns a target's login keys in the order in which they are offered:
// first the key files, then the remaining keys of the SSH agent. After authentication, close the
// returned io.Closer to disconnect from the agent.
func identities(ctx context.Context, t *Target, agentSocket string) ([]identity, io.Closer, error) {
	var closer io.Closer = nopCloser{}
	var fromAgent []identity
	if t.Agent && (agentSocket != "" || len(t.Identities) == 0) {
		if agentSocket == "" {
			return nil, nil, fmt.Errorf("%s: SSH agent: SSH_AUTH_SOCK is not set", t.name())
		}
		conn, err := new(net.Dialer).DialContext(ctx, "unix", agentSocket)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: SSH agent: %w", t.name(), err)
		}
		closer = conn
		signers, err := agent.NewClient(conn).Signers()
		if err != nil {
			conn.Close()
			return nil, nil, fmt.Errorf("%s: SSH agent: list keys: %w", t.name(), err)
		}
		for _, s := range signers {
			fromAgent = append(fromAgent, identity{s, "agent"})
		}
	}

	var ids []identity
	for _, file := range t.KeyFiles {
		id, err := keyFile(file, fromAgent)
		if err != nil {
			closer.Close()
			return nil, nil, fmt.Errorf("%s: %w", t.name(), err)
		}
		ids = append(ids, id)
	}
	var unusable []error
	for _, file := range t.Identities {
		id, err := keyFile(file, fromAgent)
		switch {
		case err != nil:
			unusable = append(unusable, err)
		case find(ids, id.PublicKey()) == nil:
			ids = append(ids, id)
		}
	}
	for _, id := range fromAgent {
		if !t.IdentitiesOnly && find(ids, id.PublicKey()) == nil {
			ids = append(ids, id)
		}
	}
	ids = withCertificates(t, ids, fromAgent)
	if len(ids) == 0 {
		closer.Close()
		if len(unusable) > 0 {
			return nil, nil, fmt.Errorf("%s: no key to log in with: %w", t.name(), errors.Join(unusable...))
		}
		if t.Agent {
			return nil, nil, fmt.Errorf("%s: the SSH agent has no keys, and no key file is set", t.name())
		}
		return nil, nil, fmt.Errorf("%s: neither a key file nor the SSH agent is configured for the login", t.name())
	}
	return ids, closer, nil
}

// withCertificates inserts each certificate of a target before its key. The key may also be one of
// the agent's that is not offered by itself. Unusable files are skipped, as in ssh.
func withCertificates(t *Target, ids, fromAgent []identity) []identity {
	files := slices.Clone(t.Certificates)
	for _, key := range slices.Concat(t.KeyFiles, t.Identities) {
		files = append(files, strings.TrimSuffix(key, ".pub")+"-cert.pub")
	}
	for _, file := range files {
		path, _ := expandHome(file)
		content, _ := os.ReadFile(path)
		public, _, _, _, _ := gossh.ParseAuthorizedKey(content)
		certificate, ok := public.(*gossh.Certificate)
		if !ok || find(ids, certificate) != nil {
			continue
		}
		if key := find(slices.Concat(ids, fromAgent), certificate.Key); key != nil {
			if signer, err := gossh.NewCertSigner(certificate, key.Signer); err == nil {
				at := slices.IndexFunc(ids, func(id identity) bool { return sameKey(id.PublicKey(), certificate.Key) })
				ids = slices.Insert(ids, max(at, 0), identity{signer, file})
			}
		}
	}
	return ids
}

// keyFile reads a private key from a file. If the key needs a passphrase, or the file holds only a
// public key, keyFile returns the matching key from the SSH agent instead.
func keyFile(file string, fromAgent []identity) (identity, error) {
	path, err := expandHome(file)
	if err != nil {
		return identity{}, fmt.Errorf("key file: %w", err)
	}
	pem, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return identity{}, &SettingError{
			Err:    fmt.Errorf("key file: %w", err),
			Advice: "create a key with \"ssh-keygen -t ed25519\" and add its public key to authorized_keys on the hosts, or set another key as key_files in the inventory's ssh block",
		}
	}
	if err != nil {
		return identity{}, fmt.Errorf("key file: %w", err)
	}
	if public, _, _, _, err := gossh.ParseAuthorizedKey(pem); err == nil {
		if id := find(fromAgent, public); id != nil {
			return identity{id.Signer, file + ", agent"}, nil
		}
		return identity{}, &SettingError{
			Err:    fmt.Errorf("key file %s contains a public key, but the private key is needed", path),
			Advice: "specify the private key, usually the same path without .pub",
		}
	}
	signer, err := gossh.ParsePrivateKey(pem)
	var locked *gossh.PassphraseMissingError
	if errors.As(err, &locked) {
		public := locked.PublicKey
		if public == nil {
			// A key in the old PEM format does not include its public key in plaintext, so read the
			// .pub file.
			beside, _ := os.ReadFile(path + ".pub")
			public, _, _, _, _ = gossh.ParseAuthorizedKey(beside)
		}
		if id := find(fromAgent, public); id != nil {
			return identity{id.Signer, file + ", agent"}, nil
		}
		return identity{}, &SettingError{
			Err:    fmt.Errorf("key file %s is protected by a passphrase and is not loaded in the SSH agent", path),
			Advice: fmt.Sprintf("load it with \"ssh-add %s\" and set agent = true in the inventory's ssh block", path),
		}
	}
	if err != nil {
		return identity{}, fmt.Errorf("key file %s: %w", path, err)
	}
	return identity{signer, file}, nil
}

// find returns the identity with a public key, nil if there is none.
func find(ids []identity, key gossh.PublicKey) *identity {
	for i := range ids {
		if key != nil && sameKey(ids[i].PublicKey(), key) {
			return &ids[i]
		}
	}
	return nil
}

func sameKey(a, b gossh.PublicKey) bool { return string(a.Marshal()) == string(b.Marshal()) }

// A SettingError reports a local file that is missing or does not match the inventory, with advice.
type SettingError struct {
	Err    error
	Advice string
}

func (e *SettingError) Error() string { return e.Err.Error() }
func (e *SettingError) Unwrap() error { return e.Err }

// Hint tells the user what to do.
func (e *SettingError) Hint() string { return e.Advice }

type nopCloser struct{}

func (nopCloser) Close() error { return nil }
