package ssh

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// HostKeyProblem is the reason why a host key failed verification.
type HostKeyProblem string

// The ways in which a host key fails verification.
const (
	HostKeyUnknown     HostKeyProblem = "unknown"     // known_hosts has no line for the host
	HostKeyChanged     HostKeyProblem = "changed"     // known_hosts has another key for the host
	HostKeyRevoked     HostKeyProblem = "revoked"     // known_hosts has it marked @revoked
	HostKeyMismatch    HostKeyProblem = "mismatch"    // none of the host's keys has the pinned fingerprint
	HostKeyCertificate HostKeyProblem = "certificate" // no certificate, or one that is not valid for the host
)

// A HostKeyError reports that a host did not prove its identity. Nothing was sent to it.
type HostKeyError struct {
	Host    string
	Problem HostKeyProblem
	// Type and Fingerprint describe the key that the host presented.
	Type, Fingerprint string
	// KnownHostsLine is the known_hosts line for the key, or "" for a certificate.
	KnownHostsLine string
	text, hint     string
	knownHosts     string // the file that lacks an unknown key
}

func (e *HostKeyError) Error() string { return e.Host + ": " + e.text }

// Hint tells the user what to do.
func (e *HostKeyError) Hint() string { return e.hint }

// Trust adds an unknown key to the known_hosts file. Call it only after the user has confirmed the
// fingerprint.
func (e *HostKeyError) Trust() error {
	if e.knownHosts == "" {
		return e
	}
	return appendLine(e.knownHosts, e.KnownHostsLine)
}

func hostKeyError(t *Target, problem HostKeyProblem, key gossh.PublicKey, text, hint string) *HostKeyError {
	return &HostKeyError{
		Host: t.name(), Problem: problem, Type: key.Type(), Fingerprint: gossh.FingerprintSHA256(key),
		KnownHostsLine: knownHostsLine(t, key), text: text, hint: hint,
	}
}

func knownHostsLine(t *Target, key gossh.PublicKey) string {
	if _, certificate := key.(*gossh.Certificate); certificate {
		return ""
	}
	return knownhosts.Line([]string{t.hostPort()}, key)
}

// formatKey formats a key as its type and fingerprint.
func formatKey(key gossh.PublicKey) string { return key.Type() + " " + gossh.FingerprintSHA256(key) }

const compareKeys = `compare the fingerprint with the output of "ssh-keygen -lf FILE" for each /etc/ssh/ssh_host_*_key.pub on the host's own console`

// The signature algorithms of host keys, the preferred ones first. SHA-1 signatures and
// DSA are left out.
var hostKeyAlgorithms = []string{
	gossh.KeyAlgoED25519,
	gossh.KeyAlgoECDSA256, gossh.KeyAlgoECDSA384, gossh.KeyAlgoECDSA521,
	gossh.KeyAlgoRSASHA512, gossh.KeyAlgoRSASHA256,
}

var hostCertAlgorithms = [...]string{
	gossh.CertAlgoED25519v01,
	gossh.CertAlgoECDSA256v01, gossh.CertAlgoECDSA384v01, gossh.CertAlgoECDSA521v01,
	gossh.CertAlgoRSASHA512v01, gossh.CertAlgoRSASHA256v01,
}

// algorithmsOf returns the signature algorithms for a key type. Each ECDSA curve is a separate
// type, because a server has one key per curve.
func algorithmsOf(keyType string) []string {
	if keyType == gossh.KeyAlgoRSA {
		return []string{gossh.KeyAlgoRSASHA512, gossh.KeyAlgoRSASHA256}
	}
	return []string{keyType}
}

// A verifier checks the host key of one target. A server presents only one of its keys: the first
// that matches the client's list of algorithms. The verifier's list therefore begins with the
// algorithms of the keys that it can accept.
type verifier struct {
	algorithms []string
	// The field "check" is called for every key exchange, including rekeying.
	check func(gossh.PublicKey) error
	// retry is true if the server may have an acceptable key of another type after one key was
	// rejected.
	retry bool
}

func (d *Dialer) verifier(t *Target) (*verifier, error) {
	if t.Fingerprint != "" {
		return pinned(t), nil
	}
	return d.known.verifier(t)
}

// The function pinned returns a verifier that accepts only the key with the target's fingerprint. A
// fingerprint does not reveal the key type, so the verifier allows a retry with each type.
func pinned(t *Target) *verifier {
	var others []string
	return &verifier{
		algorithms: hostKeyAlgorithms,
		retry:      true,
		check: func(key gossh.PublicKey) error {
			if gossh.FingerprintSHA256(key) == strings.TrimRight(t.Fingerprint, "=") {
				return nil
			}
			if !slices.Contains(others, formatKey(key)) {
				others = append(others, formatKey(key))
			}
			return hostKeyError(t, HostKeyMismatch, key,
				fmt.Sprintf("the host key of %s does not have the pinned fingerprint: it shows %s, want %s", t.hostPort(), strings.Join(others, ", "), t.Fingerprint),
				compareKeys+"; only if it matches, put it into the inventory")
		},
	}
}

// knownHosts caches known_hosts files until they change. With trust on first use, it appends new
// keys.
type knownHosts struct {
	firstUse bool
	optional bool // a missing file counts as empty
	onTrust  func(string)

	mu    sync.Mutex
	files map[string]*hostsFile
}

// hostsFile is one parsed version of a known_hosts file.
type hostsFile struct {
	size    int64
	modTime time.Time
	check   gossh.HostKeyCallback
	caLines map[int]bool // line numbers of @cert-authority lines
}

// load reads path, unless the cached version is current. The caller holds mu.
func (k *knownHosts) load(path string) (*hostsFile, error) {
	var size int64
	var modTime time.Time
	info, err := os.Stat(path)
	switch {
	case err == nil:
		size, modTime = info.Size(), info.ModTime()
	case errors.Is(err, fs.ErrNotExist) && k.optional:
		// The file is created when the first host is trusted.
		size = -1
	case errors.Is(err, fs.ErrNotExist):
		return nil, &SettingError{
			Err:    fmt.Errorf("known_hosts: %w", err),
			Advice: "log in to each host with ssh once and verify its key, set the fingerprints in the inventory, or let -trust-on-first-use write the file",
		}
	default:
		return nil, fmt.Errorf("known_hosts: %w", err)
	}
	if f := k.files[path]; f != nil && f.size == size && f.modTime.Equal(modTime) {
		return f, nil
	}
	f := &hostsFile{size: size, modTime: modTime, caLines: map[int]bool{}}
	var paths []string
	if size >= 0 {
		paths = append(paths, path)
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("known_hosts: %w", err)
		}
		n := 0
		for line := range bytes.Lines(content) {
			n++
			f.caLines[n] = bytes.HasPrefix(bytes.TrimLeft(line, " \t"), []byte("@cert-authority"))
		}
	}
	if f.check, err = knownhosts.New(paths...); err != nil {
		return nil, fmt.Errorf("known_hosts: %w", err)
	}
	if k.files == nil {
		k.files = map[string]*hostsFile{}
	}
	k.files[path] = f
	return f, nil
}

// probeKey returns a dummy key that no real host has. Checking this key against known_hosts fails
// with an error that lists the host's known keys; see hostsFile.lines.
func probeKey() gossh.PublicKey {
	public := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public()
	key, err := gossh.NewPublicKey(public)
	if err != nil {
		panic(err) // an Ed25519 key is always convertible
	}
	return key
}

// noAddr returns a placeholder for the remote address, which the callback of package knownhosts
// requires. The callback only parses this value. It looks up the host by its address from the
// inventory.
func noAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero} }

// The method "lines" returns the host keys and the CA keys that the known_hosts file lists for
// address.
func (f *hostsFile) lines(address string) (plain, caKeys []knownhosts.KnownKey) {
	var e *knownhosts.KeyError
	if errors.As(f.check(address, noAddr(), probeKey()), &e) {
		for _, k := range e.Want {
			if f.caLines[k.Line] {
				caKeys = append(caKeys, k)
			} else {
				plain = append(plain, k)
			}
		}
	}
	return plain, caKeys
}

func (k *knownHosts) verifier(t *Target) (*verifier, error) {
	path, err := expandHome(t.KnownHosts)
	if err != nil {
		return nil, fmt.Errorf("%s: known_hosts: %w", t.name(), err)
	}
	k.mu.Lock()
	file, err := k.load(path)
	k.mu.Unlock()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", t.name(), err)
	}
	plain, caKeys := file.lines(t.hostPort())
	var algorithms []string
	if len(caKeys) > 0 {
		algorithms = append(algorithms, hostCertAlgorithms[:]...)
	}
	// List the algorithms of known keys first. The remaining algorithms are needed for trust on
	// first use and to report a changed key.
	for _, wanted := range []bool{true, false} {
		for _, a := range hostKeyAlgorithms {
			known := slices.ContainsFunc(plain, func(k knownhosts.KnownKey) bool { return slices.Contains(algorithmsOf(k.Key.Type()), a) })
			if known == wanted {
				algorithms = append(algorithms, a)
			}
		}
	}
	return &verifier{
		algorithms: algorithms,
		check:      func(key gossh.PublicKey) error { return k.check(t, path, key) },
	}, nil
}

// The method "check" verifies a host key against the current content of the known_hosts file at
// path. With trust on first use, it adds the key of an unknown host to the file.
func (k *knownHosts) check(t *Target, path string, key gossh.PublicKey) error {
	// Hold the mutex from the lookup until the key is appended. Otherwise two concurrent
	// connections could both find the host unknown, and each would add the key that it received.
	k.mu.Lock()
	defer k.mu.Unlock()
	file, err := k.load(path)
	if err != nil {
		return fmt.Errorf("%s: %w", t.name(), err)
	}
	problem := file.checkKey(t, path, key)
	switch {
	case problem == nil:
		return nil
	case problem.Problem != HostKeyUnknown:
		return problem
	}
	if problem.knownHosts = path; !k.firstUse {
		return problem
	}
	if err := problem.Trust(); err != nil {
		return fmt.Errorf("%s: trust on first use: %w", t.name(), err)
	}
	if k.onTrust != nil {
		k.onTrust(fmt.Sprintf("%s: trusted on first use: %s has the key %s (%s), which was added to %s", t.name(), t.hostPort(), problem.Fingerprint, problem.Type, path))
	}
	return nil
}

// checkKey returns the problem with a host key, or nil.
func (f *hostsFile) checkKey(t *Target, path string, key gossh.PublicKey) *HostKeyError {
	address := t.hostPort()
	err := f.check(address, noAddr(), key)
	plain, caKeys := f.lines(address)
	var unknown *knownhosts.KeyError
	var revoked *knownhosts.RevokedError
	switch {
	case err == nil:
		_, certificate := key.(*gossh.Certificate)
		if certificate || slices.ContainsFunc(plain, func(k knownhosts.KnownKey) bool { return sameKey(k.Key, key) }) {
			return nil
		}
		// The key matched only a @cert-authority line. Package knownhosts accepts a CA's own key as
		// a host key, so reject it here.
		err = errors.New("the key of a certificate authority is not a host key")
	case errors.As(err, &revoked):
		return hostKeyError(t, HostKeyRevoked, key,
			fmt.Sprintf("the host key of %s is revoked: it shows %s, see %s:%d", address, formatKey(key), revoked.Revoked.Filename, revoked.Revoked.Line),
			"give the host a new key; this one must not be trusted any more")
	case !errors.As(err, &unknown): // an invalid certificate
	case len(plain) > 0:
		var known []string
		for _, k := range plain {
			known = append(known, fmt.Sprintf("%s:%d has %s", k.Filename, k.Line, formatKey(k.Key)))
		}
		return hostKeyError(t, HostKeyChanged, key,
			fmt.Sprintf("THE HOST KEY OF %s HAS CHANGED: it shows %s but %s", address, formatKey(key), strings.Join(known, ", ")),
			fmt.Sprintf("either the host was reinstalled or the connection is being intercepted: %s; only if it matches, replace the lines named above with:\n%s", compareKeys, knownHostsLine(t, key)))
	case len(caKeys) > 0:
		err = fmt.Errorf("%s:%d requires a certificate, but the host shows a plain key", caKeys[0].Filename, caKeys[0].Line)
	default:
		return hostKeyError(t, HostKeyUnknown, key,
			fmt.Sprintf("the host key of %s is not in %s: it shows %s", address, path, formatKey(key)),
			fmt.Sprintf("%s; if it matches, add this line to %s:\n%s", compareKeys, path, knownHostsLine(t, key)))
	}
	return hostKeyError(t, HostKeyCertificate, key,
		fmt.Sprintf("the host certificate of %s is not accepted: it shows %s: %v", address, formatKey(key), err),
		"sign the host's key with the host CA, for a principal equal to its address, and set the certificate as HostCertificate in its sshd_config")
}

// appendLine adds a line to a known_hosts file with a single write. If the file does not end with a
// newline, appendLine adds that newline first.
func appendLine(path, line string) error {
	_ = os.Mkdir(filepath.Dir(path), 0o700) // ~/.ssh may be missing; if this fails, so does the next call
	f, err := os.OpenFile(filepath.Clean(path), os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if size := info.Size(); size > 0 {
		last := make([]byte, 1)
		if _, err := f.ReadAt(last, size-1); err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
		if last[0] != '\n' {
			line = "\n" + line
		}
	}
	if _, err := f.WriteString(line + "\n"); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return f.Close()
}
