package ssh

import (
	"cmp"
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
	// TCPTimeout, if set, ends a TCP handshake early if a login to another host has succeeded by then.
	// It does not limit a DNS lookup or a login, which can be slow on a healthy host.
	TCPTimeout time.Duration
	// AgentSocket is the SSH agent's socket; the environment's SSH_AUTH_SOCK by
	// default.
	AgentSocket string
	// Keyring, if set, asks for the passphrase of a key that a host accepts.
	Keyring *Keyring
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
	hostLogins         atomic.Int64 // connections without those to bastions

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
	client, err := d.dialHostOrBastion(ctx, t)
	if err == nil {
		d.hostLogins.Add(1)
	}
	return client, err
}

func (d *Dialer) dialHostOrBastion(ctx context.Context, t Target) (*Client, error) {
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
			return nil, fmt.Errorf("%s: %w", t.name(), &bastionError{err}) // err names the bastion
		}
	}
	return d.login(ctx, &t, via)
}

// Check verifies that the local machine has everything needed to dial t and its bastions: key files
// or the SSH agent, and known_hosts. It does not connect to any host. If Check returns an error,
// Dial would return the same error.
func (d *Dialer) Check(ctx context.Context, t Target) error {
	if err := t.validate(); err != nil {
		return err
	}
	for at := &t; at != nil; at = at.Bastion {
		keys, err := d.loginKeys(ctx, at)
		if err != nil {
			return err
		}
		keys.close()
		if len(at.KnownHostsCommand) > 0 { // the command may need the network
			continue
		}
		if _, err := d.verifier(ctx, at); err != nil {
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
				b.client, err = d.dialHostOrBastion(d.ctx, t)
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
func (d *Dialer) dial(ctx context.Context, t *Target, via *Client, keys *loginKeys) (*Client, error) {
	op := "connect to " + t.hostPort()
	ctx, cancel := WithTimeout(ctx, t.name(), op, max(connectTimeout, t.timeout()))
	defer cancel()
	verifier, err := d.verifier(ctx, t)
	if err != nil {
		return nil, err
	}
	pause := backoffBase
	for attempt := 1; ; attempt++ {
		client, err := d.tryKeys(ctx, t, via, keys, verifier)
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
func (d *Dialer) tryKeys(ctx context.Context, t *Target, via *Client, keys *loginKeys, v *verifier) (*Client, error) {
	algorithms := v.algorithms
	var mismatch *HostKeyError
	for {
		client, err := d.handshake(ctx, t, via, keys, v.check, algorithms)
		var negotiation *gossh.AlgorithmNegotiationError
		if mismatch != nil && errors.As(err, &negotiation) {
			return nil, mismatch // the server has no key of another type
		}
		var e *HostKeyError
		if !v.retry || !errors.As(err, &e) || e.Problem == HostKeyRevoked || t.Fingerprint == "" && e.shownType == e.Type {
			return client, err
		}
		mismatch = e
		seen := algorithmsOf(e.shownType)
		algorithms = slices.DeleteFunc(slices.Clone(algorithms), func(a string) bool { return slices.Contains(seen, a) })
		if len(algorithms) == 0 {
			return nil, mismatch
		}
	}
}

// handshake opens one TCP connection and authenticates.
func (d *Dialer) handshake(ctx context.Context, t *Target, via *Client, keys *loginKeys, check func(gossh.PublicKey) error, algorithms []string) (*Client, error) {
	op := "connect to " + t.hostPort()
	transportConfig, err := transportAlgorithms(t)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", t.name(), err)
	}

	attempt, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(t.timeout(), cancel)
	defer timer.Stop()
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
		raw, err = d.limitTCP(attempt, t, func(ctx context.Context, t *Target) (net.Conn, error) {
			return via.DialContext(ctx, "tcp", t.hostPort())
		})
	case t.ProxyCommand != "":
		raw, err = dialProxy(attempt, t)
	default:
		raw, err = d.limitTCP(attempt, t, dialTCP)
	}
	if err != nil {
		return nil, fail(dialError(t, op, err), "TCP")
	}

	client := newClient(d, t)
	conn := &transport{Conn: raw}
	stop := context.AfterFunc(attempt, func() { conn.Close() })

	denied := &AuthError{Host: t.name(), User: t.User, Address: t.hostPort(), unusable: keys.unusable}
	sign := func(id identity, sign func() error) error {
		if id.inAgent { // the agent may wait for a touch or a confirmation, which only ctx limits
			timer.Stop()
			defer timer.Reset(t.timeout())
			defer context.AfterFunc(attempt, keys.close)()
		}
		err := sign()
		if err != nil {
			denied.failed = &id
		}
		return err
	}
	var signers []gossh.Signer
	for _, id := range keys.ids {
		if id.public != nil {
			signers = append(signers, offer{id, t.signatureAlgorithms(id.public), sign})
			denied.Offered, denied.offered = append(denied.Offered, id.String()), append(denied.offered, id)
		}
	}

	var keyErr error
	verified := false
	var once sync.Once // keep the first host key; HostKeyCallback runs again on rekeying
	var hostKey string
	var accepted gossh.PublicKey
	config := &gossh.ClientConfig{
		Config:            transportConfig,
		User:              t.User,
		HostKeyAlgorithms: algorithms,
		HostKeyCallback: func(_ string, _ net.Addr, key gossh.PublicKey) error {
			if sameKey(key, accepted) { // the commands of a check can't run after the login
				return nil
			}
			if keyErr = check(key); keyErr == nil {
				verified, accepted = true, key
			}
			once.Do(func() { hostKey = fingerprint(key) })
			return keyErr
		},
		Auth: []gossh.AuthMethod{gossh.PublicKeys(signers...)},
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
			denied.Err = err
			return nil, denied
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
	return gossh.FingerprintSHA256(plainKey(key))
}

// limitTCP applies Options.TCPTimeout to a dial.
func (d *Dialer) limitTCP(ctx context.Context, t *Target, dial func(context.Context, *Target) (net.Conn, error)) (net.Conn, error) {
	if d.opts.TCPTimeout == 0 || !t.DefaultTimeout || net.ParseIP(t.Address) == nil {
		return dial(ctx, t)
	}
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(d.opts.TCPTimeout, func() {
		if d.hostLogins.Load() > 0 {
			cancel()
		}
	}).Stop()
	conn, err := dial(limited, t)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("TCP: no answer within %s", d.opts.TCPTimeout)
	}
	return conn, err
}

// dialTCP connects directly to a target, from its source address if it has one.
func dialTCP(ctx context.Context, t *Target) (net.Conn, error) {
	network := cmp.Or(t.Network, "tcp")
	var sources []net.IP
	switch {
	case t.BindAddress != "":
		var err error
		if sources, err = net.DefaultResolver.LookupIP(ctx, "ip", t.BindAddress); err != nil {
			return nil, fmt.Errorf("BindAddress: %w", err)
		}
	case t.BindInterface != "":
		device, err := net.InterfaceByName(t.BindInterface)
		if err != nil {
			return nil, fmt.Errorf("BindInterface %s: %w", t.BindInterface, err)
		}
		addresses, _ := device.Addrs()
		for _, address := range addresses {
			if prefix, ok := address.(*net.IPNet); ok && !prefix.IP.IsLinkLocalUnicast() {
				sources = append(sources, prefix.IP)
			}
		}
	default:
		return new(net.Dialer).DialContext(ctx, network, t.hostPort())
	}
	var failure error
	for _, source := range sources {
		conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: source}}).DialContext(ctx, network, t.hostPort())
		if err == nil {
			return conn, nil
		}
		if failure == nil || errors.As(failure, new(*net.AddrError)) { // a source of the wrong family explains little
			failure = err
		}
	}
	return nil, cmp.Or(failure, fmt.Errorf("BindInterface %s has no address", t.BindInterface))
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
