package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/kinstall/kinstall/plan/panics"
)

const (
	defaultKeepAlive = 15 * time.Second

	// maxSessions limits the concurrent sessions on one connection. By default, sshd allows 10
	// (MaxSessions, see sshd_config(5)). The limit here is lower, because sshd also counts closed
	// sessions that it has not cleaned up yet.
	maxSessions = 8

	// sshd randomly drops new connections while 10 or more connections have not yet authenticated
	// (MaxStartups 10:30:100). A dropped connection is retried with exponential backoff, for about
	// 20 s in total.
	dialAttempts = 10
	backoffBase  = 100 * time.Millisecond
	backoffMax   = 5 * time.Second

	// connectTimeout limits the total time of all attempts to connect to one host.
	connectTimeout = time.Minute

	// bastionFailureCacheTime is how long a failure to connect to a bastion is cached. During that
	// time, dials to the hosts behind the bastion fail at once with the same error.
	bastionFailureCacheTime = 30 * time.Second
)

// Options configure a Dialer. The zero value is ready for use.
type Options struct {
	// TrustOnFirstUse accepts the key of an unknown host and adds it to known_hosts. A changed key
	// is still rejected.
	TrustOnFirstUse bool
	// AskForHostKeys says that the caller asks the user about unknown keys; see HostKeyError.Trust.
	// A missing known_hosts file then counts as empty.
	AskForHostKeys bool
	// OnTrust, if set, receives a message for each key that TrustOnFirstUse adds, so that the user
	// can verify it. Other host key checks wait during the call.
	OnTrust func(string)
	// OnPanic receives the panics of background goroutines.
	OnPanic panics.Handler
	// KeepAlive is the interval between keepalive requests, 15 s by default. The connection counts
	// as lost after three intervals without data.
	KeepAlive time.Duration
	// AgentSocket is the SSH agent's socket; the environment's SSH_AUTH_SOCK by
	// default.
	AgentSocket string
	// BecomePassword is for hosts where sudo requires a password.
	BecomePassword Password
}

// A Dialer makes SSH connections. It is safe for concurrent use. Use one Dialer for a whole run, so
// that all hosts behind a bastion share one connection to that bastion.
type Dialer struct {
	opts     Options
	known    knownHosts
	becoming sync.Map // caches whether sudo requires a password; see become.known

	connections, execs atomic.Int64

	ctx    context.Context // canceled by Close; used to dial bastions
	cancel context.CancelFunc

	mu       sync.Mutex
	closed   bool
	bastions map[string]*bastion
}

// NewDialer returns a Dialer. Close it after the clients it made.
func NewDialer(opts Options) *Dialer {
	if opts.KeepAlive <= 0 {
		opts.KeepAlive = defaultKeepAlive
	}
	if opts.AgentSocket == "" {
		opts.AgentSocket = os.Getenv("SSH_AUTH_SOCK")
	}
	d := &Dialer{
		opts:     opts,
		known:    knownHosts{firstUse: opts.TrustOnFirstUse, optional: opts.TrustOnFirstUse || opts.AskForHostKeys, onTrust: opts.OnTrust},
		bastions: map[string]*bastion{},
	}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	return d
}

// Counts holds the totals for all connections of a Dialer.
type Counts struct {
	Connections int64 // authenticated connections, including bastions
	Execs       int64 // remote commands, including those that hold a lock
}

// Counts returns the current totals.
func (d *Dialer) Counts() Counts { return Counts{d.connections.Load(), d.execs.Load()} }

// Close closes the connections to bastions, and with them all connections that
// lead through one.
func (d *Dialer) Close() error {
	d.cancel()
	d.mu.Lock()
	d.closed = true
	bastions := d.bastions
	d.bastions = nil
	d.mu.Unlock()
	var errs []error
	for _, b := range bastions {
		<-b.ready
		if b.client != nil {
			errs = append(errs, b.client.Close())
		}
	}
	return errors.Join(errs...)
}

// Dial connects to a host, verifies its key and logs in. It retries if sshd drops the connection
// before it presents its key.
//
// The error is a *HostKeyError, *AuthError or *ConnError, or describes invalid settings in t.
func (d *Dialer) Dial(ctx context.Context, t Target) (*Client, error) {
	client, err := d.dialThrough(ctx, t)
	if err != nil && len(t.Untaken) > 0 && ctx.Err() == nil {
		err = &unsupportedConfigError{err, t.Untaken}
	}
	return client, err
}

func (d *Dialer) dialThrough(ctx context.Context, t Target) (*Client, error) {
	if err := t.validate(); err != nil {
		return nil, err
	}
	var via *Client
	if t.Bastion != nil {
		var err error
		if via, err = d.bastion(ctx, *t.Bastion); err != nil {
			return nil, fmt.Errorf("%s: %w", t.name(), err) // err names the bastion
		}
	}
	return d.dial(ctx, &t, via)
}

// Check verifies that the local machine has everything needed to dial t and its bastions: key files
// or the SSH agent, and known_hosts. It does not connect to any host. If Check returns an error,
// Dial would return the same error.
func (d *Dialer) Check(ctx context.Context, t Target) error {
	if err := t.validate(); err != nil {
		return err
	}
	for at := &t; at != nil; at = at.Bastion {
		_, agent, err := identities(ctx, at, d.opts.AgentSocket)
		if err != nil {
			return err
		}
		agent.Close()
		if _, err := d.verifier(at); err != nil {
			return err
		}
	}
	return nil
}

// A bastion is a connection to a jump host, which all hosts behind the jump host share. Concurrent
// callers wait for the same dial.
type bastion struct {
	ready    chan struct{} // closed when the dial has ended
	client   *Client
	err      error
	failedAt time.Time
}

// The method stale reports whether b must be dialed again, because its connection has ended or its
// cached error has expired.
func (b *bastion) stale() bool {
	select {
	case <-b.ready:
	default:
		return false
	}
	if b.err != nil {
		return time.Since(b.failedAt) > bastionFailureCacheTime
	}
	select {
	case <-b.client.Done():
		return true
	default:
		return false
	}
}

// RetryBastions discards the cached failures to connect to bastions.
func (d *Dialer) RetryBastions() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, b := range d.bastions {
		select {
		case <-b.ready:
			if b.err != nil {
				delete(d.bastions, key)
			}
		default:
		}
	}
}

func (d *Dialer) bastion(ctx context.Context, t Target) (*Client, error) {
	key := t.key()
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return nil, fmt.Errorf("%s: %w", t.name(), net.ErrClosed)
	}
	b := d.bastions[key]
	if b == nil || b.stale() {
		b = &bastion{ready: make(chan struct{})}
		d.bastions[key] = b
		// Use the Dialer's context instead of ctx. Other callers wait for this dial too, so one
		// caller's cancellation must not end it. Dial has its own timeout and limit of attempts.
		go func() {
			defer close(b.ready)
			b.err = panics.Recover(func() (err error) {
				b.client, err = d.Dial(d.ctx, t)
				return err
			})
			if b.err != nil {
				b.failedAt = time.Now()
			}
		}()
	}
	d.mu.Unlock()
	select {
	case <-b.ready:
		return b.client, b.err
	case <-ctx.Done():
		return nil, contextError(ctx, t.name(), "connect to "+t.hostPort())
	}
}

// dial connects through the given bastion client, or directly if that client is nil. It retries
// while sshd drops the connection before it presents its key.
func (d *Dialer) dial(ctx context.Context, t *Target, via *Client) (*Client, error) {
	verifier, err := d.verifier(t)
	if err != nil {
		return nil, err
	}
	op := "connect to " + t.hostPort()
	ctx, cancel := WithTimeout(ctx, t.name(), op, max(connectTimeout, t.timeout()))
	defer cancel()
	pause := backoffBase
	for attempt := 1; ; attempt++ {
		client, err := d.tryKeys(ctx, t, via, verifier)
		var refused *ConnError
		if err == nil || !errors.As(err, &refused) || !refused.refused || attempt == dialAttempts {
			return client, err
		}
		// Add jitter, so that connections that were dropped together don't retry together.
		timer := time.NewTimer(pause/2 + rand.N(pause))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return nil, fmt.Errorf("%w, last: %w", contextError(ctx, t.name(), op), err)
		}
		pause = min(2*pause, backoffMax)
	}
}

// tryKeys connects to t. A server presents only one of its host keys per connection. If the
// verifier rejects that key and allows retries, tryKeys reconnects to request a key of another
// type, until a key is accepted or no type is left.
func (d *Dialer) tryKeys(ctx context.Context, t *Target, via *Client, v *verifier) (*Client, error) {
	algorithms := v.algorithms
	var mismatch *HostKeyError
	for {
		client, err := d.handshake(ctx, t, via, v.check, algorithms)
		var negotiation *gossh.AlgorithmNegotiationError
		if mismatch != nil && errors.As(err, &negotiation) {
			return nil, mismatch // the server has no key of another type
		}
		var e *HostKeyError
		if !v.retry || !errors.As(err, &e) {
			return client, err
		}
		mismatch = e
		seen := algorithmsOf(e.Type)
		algorithms = slices.DeleteFunc(slices.Clone(algorithms), func(a string) bool { return slices.Contains(seen, a) })
		if len(algorithms) == 0 {
			return nil, mismatch
		}
	}
}

// handshake opens one TCP connection and authenticates.
func (d *Dialer) handshake(ctx context.Context, t *Target, via *Client, check func(gossh.PublicKey) error, algorithms []string) (*Client, error) {
	op := "connect to " + t.hostPort()
	ids, agent, err := identities(ctx, t, d.opts.AgentSocket)
	if err != nil {
		return nil, err
	}
	defer agent.Close()

	attempt, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	// The function "fail" distinguishes the caller's cancellation from this attempt's timeout.
	fail := func(err error, doing string) error {
		switch {
		case ctx.Err() != nil:
			return contextError(ctx, t.name(), op)
		case attempt.Err() != nil:
			return &ConnError{Host: t.name(), Op: op, temporary: true, Err: fmt.Errorf("%s: no answer within %s", doing, t.timeout())}
		}
		return err
	}

	var raw net.Conn
	switch {
	case via != nil:
		raw, err = via.DialContext(attempt, "tcp", t.hostPort())
	case t.ProxyCommand != "":
		raw, err = dialProxy(t)
	default:
		raw, err = new(net.Dialer).DialContext(attempt, "tcp", t.hostPort())
	}
	if err != nil {
		return nil, fail(dialError(t, op, err), "TCP")
	}

	client := newClient(d, t)
	conn := &transport{Conn: raw}
	stop := context.AfterFunc(attempt, func() { conn.Close() })

	var keyErr error
	verified := false
	var once sync.Once // keep the first host key; HostKeyCallback runs again on rekeying
	var hostKey string
	config := &gossh.ClientConfig{
		User:              t.User,
		HostKeyAlgorithms: algorithms,
		HostKeyCallback: func(_ string, _ net.Addr, key gossh.PublicKey) error {
			keyErr = check(key)
			verified = keyErr == nil
			once.Do(func() { hostKey = fingerprint(key) })
			return keyErr
		},
		Auth: []gossh.AuthMethod{gossh.PublicKeysCallback(func() ([]gossh.Signer, error) {
			signers := make([]gossh.Signer, len(ids))
			for i, id := range ids {
				signers[i] = id.Signer
			}
			return signers, nil
		})},
	}
	c, chans, reqs, err := gossh.NewClientConn(conn, t.hostPort(), config)
	if !stop() && err == nil {
		c.Close()
		err = attempt.Err()
	}
	if err != nil {
		conn.Close()
		switch {
		case keyErr != nil:
			return nil, keyErr
		case verified && !isDisconnect(err) && attempt.Err() == nil:
			e := &AuthError{Host: t.name(), User: t.User, Address: t.hostPort(), Err: err}
			for _, id := range ids {
				e.Offered = append(e.Offered, id.String())
			}
			return nil, e
		case !verified && ctx.Err() == nil && proxyFailure(raw) != "":
			return nil, &ConnError{Host: t.name(), Op: op, Err: fmt.Errorf("ProxyCommand: %s", proxyFailure(raw)), temporary: true,
				hint: "check that `ssh` reaches the host. The command can't prompt, so log in to the proxy's service first"}
		}
		return nil, fail(&ConnError{
			Host: t.name(), Op: op, Err: err,
			temporary: isDisconnect(err),
			refused:   isDisconnect(err) && !verified,
		}, "SSH handshake")
	}
	client.hostKey = hostKey
	client.start(gossh.NewClient(c, chans, reqs), conn)
	return client, nil
}

// fingerprint returns the fingerprint of a host key, or of the key in a host certificate.
func fingerprint(key gossh.PublicKey) string {
	if certificate, ok := key.(*gossh.Certificate); ok {
		key = certificate.Key
	}
	return gossh.FingerprintSHA256(key)
}

// dialError describes a TCP connection that could not be made.
func dialError(t *Target, op string, err error) error {
	var lost *ConnError
	if errors.As(err, &lost) { // the bastion's error already names the bastion
		return &ConnError{Host: t.name(), Op: op, Err: err, temporary: lost.temporary, hint: lost.hint}
	}
	var dns *net.DNSError
	return &ConnError{Host: t.name(), Op: op, Err: err, temporary: !errors.As(err, &dns) || dns.IsTemporary || dns.IsTimeout, hint: dialHint(t, err)}
}

// isDisconnect reports whether err means that the network connection was closed or reset.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, net.ErrClosed)
}
