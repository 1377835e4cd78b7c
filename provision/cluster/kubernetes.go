package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	certificatesv1 "k8s.io/client-go/kubernetes/typed/certificates/v1"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/kinstall/kinstall/provision/internal/helm"
)

// FieldManager is kinstall's field manager name for server-side apply.
const FieldManager = "kinstall"

// ErrNoAPI means that no API server exists yet, because every configured server refused the
// connection. Steps that need the API are then deferred until apply.
var ErrNoAPI = errors.New("no API server answers yet")

// Server describes how to connect to one API server.
type Server struct {
	Name    string // the host's name, for messages
	Address string // "HOST:PORT", as seen from the far end of Dial's tunnel
	Dial    DialFunc
	// TimeoutFactor applies to connections to this server, and to the requests of an Instance.
	TimeoutFactor TimeoutFactor
}

// Config describes how to reach the Kubernetes API.
type Config struct {
	// Servers are tried in order, starting with the one that answered last.
	Servers []Server
	// TLS holds the CAs and the administrator's certificate. Its ServerName must be in every API
	// server's certificate, and defaults to "kubernetes.default.svc".
	TLS *tls.Config
	// TimeoutFactor applies to every request.
	TimeoutFactor TimeoutFactor
}

// Client talks to the Kubernetes API. It is safe for concurrent use.
type Client struct {
	nodes     corev1.NodeInterface
	pods      corev1.PodsGetter
	events    corev1.EventsGetter
	secrets   corev1.SecretInterface // of the namespace kube-system
	requests  certificatesv1.CertificateSigningRequestInterface
	core      rest.Interface
	dynamic   dynamic.Interface
	metadata  metadata.Interface
	kinds     *kinds
	helm      *helm.Client
	transport *http.Transport
	factor    TimeoutFactor
	evicting  sync.Mutex // held while a drain counts ready replicas and evicts pods
	skipped   *[]string  // see SkipKubelets; a pointer keeps Client comparable
}

// New prepares a client; no connection is made before the first request.
func New(config Config) (*Client, error) {
	if len(config.Servers) == 0 {
		return nil, errors.New("kubernetes: no API server to connect to")
	}
	tlsConfig := cloneTLS(config.TLS)
	if tlsConfig.ServerName == "" {
		tlsConfig.ServerName = "kubernetes.default.svc"
	}
	candidates, factor := &candidates{servers: config.Servers}, config.TimeoutFactor
	transport := &http.Transport{
		DialContext:         candidates.dial,
		TLSClientConfig:     tlsConfig,
		TLSHandshakeTimeout: factor.Times(10 * time.Second),
		ForceAttemptHTTP2:   true,
		IdleConnTimeout:     time.Minute,
		// Pings detect a host that lost power, which never closes its connections.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: factor.Times(5 * time.Second)},
	}
	restConfig := &rest.Config{
		Host:           "https://" + tlsConfig.ServerName,
		Transport:      transport,
		QPS:            200,
		Burst:          400,
		Timeout:        factor.Times(30 * time.Second),
		UserAgent:      "kinstall",
		WarningHandler: rest.NoWarnings{},
	}
	core, err := corev1.NewForConfig(restConfig)
	if err != nil {
		return nil, fmt.Errorf("kubernetes: %w", err)
	}
	certificates, err := certificatesv1.NewForConfig(restConfig)
	if err != nil {
		return nil, fmt.Errorf("kubernetes: %w", err)
	}
	dyn, err := dynamic.NewForConfig(restConfig)
	if err != nil {
		return nil, fmt.Errorf("kubernetes: %w", err)
	}
	objects, err := metadata.NewForConfig(restConfig)
	if err != nil {
		return nil, fmt.Errorf("kubernetes: %w", err)
	}
	releases, err := helm.NewClient(restConfig)
	if err != nil {
		return nil, fmt.Errorf("kubernetes: %w", err)
	}
	return &Client{
		helm:      releases,
		nodes:     core.Nodes(),
		pods:      core,
		events:    core,
		secrets:   core.Secrets(metav1.NamespaceSystem),
		requests:  certificates.CertificateSigningRequests(),
		core:      core.RESTClient(),
		dynamic:   dyn,
		metadata:  objects,
		kinds:     &kinds{client: core.RESTClient(), groups: map[schema.GroupVersion][]metav1.APIResource{}},
		transport: transport,
		factor:    factor,
	}, nil
}

// SkipKubelets makes the health checks send no request to the kubelets of these nodes. Call it
// before the first request.
func (c *Client) SkipKubelets(nodes []string) { c.skipped = &nodes }

func (c *Client) skips(node string) bool {
	return c.skipped != nil && slices.Contains(*c.skipped, node)
}

// Close closes idle connections. Running requests continue.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

func cloneTLS(config *tls.Config) *tls.Config {
	if config == nil {
		return &tls.Config{MinVersion: tls.VersionTLS12}
	}
	return config.Clone()
}

// The type candidates is the list of API servers that a Client may connect to. Its dial method
// tries them in order, starting with the server that last accepted a connection.
type candidates struct {
	servers []Server

	mu       sync.Mutex
	lastGood int
}

func (c *candidates) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	c.mu.Lock()
	first := c.lastGood
	c.mu.Unlock()
	var errs []error
	none := true
	for i := range c.servers {
		n := (first + i) % len(c.servers)
		server := c.servers[n]
		try, cancel := context.WithTimeout(ctx, server.TimeoutFactor.Times(tryTimeout))
		conn, err := server.Dial(try, network, server.Address)
		cancel()
		if err == nil {
			c.mu.Lock()
			c.lastGood = n
			c.mu.Unlock()
			return conn, nil
		}
		none = none && refused(err)
		errs = append(errs, fmt.Errorf("API server %s: %w", server.Name, err))
		if ctx.Err() != nil {
			break
		}
	}
	if none {
		errs = append([]error{ErrNoAPI}, errs...)
	}
	return nil, errors.Join(errs...)
}

// The function transient reports whether a retry may succeed, because the API server or the
// connection to it is temporarily unavailable.
func transient(err error) bool {
	if status := apierrors.APIStatus(nil); errors.As(err, &status) {
		return apierrors.IsServerTimeout(err) || apierrors.IsTimeout(err) || apierrors.IsTooManyRequests(err) ||
			apierrors.IsServiceUnavailable(err) || apierrors.IsInternalError(err) || apierrors.IsConflict(err)
	}
	if untrusted := (*tls.CertificateVerificationError)(nil); errors.As(err, &untrusted) {
		return false
	}
	request := (*url.Error)(nil) // http.Client wraps every connection error in this type
	return errors.As(err, &request) || errors.As(err, new(notYetError)) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// notYetError marks an error as temporary, so that the request is retried.
type notYetError struct{ error }

func (e notYetError) Unwrap() error { return e.error }

// startupTimeout limits how long kinstall retries requests that a newly started API server rejects.
// The server creates its default roles and namespaces only a few seconds after it starts to answer.
const startupTimeout = time.Minute

// retry repeats a request until it succeeds, it fails permanently, or ctx ends. The optional
// settling callback identifies errors that are expected while a new API server initializes. Such
// errors are retried only until startupTimeout.
func (c *Client) retry(ctx context.Context, what string, settling func(error) bool, try func(context.Context) error) error {
	return retryRequest(ctx, what, settling, c.factor.Times(startupTimeout), try)
}

// retryRequest is Client.retry with the given startup timeout.
func retryRequest(ctx context.Context, what string, settling func(error) bool, startup time.Duration, try func(context.Context) error) error {
	started := time.Now()
	var last error
	for {
		err := try(ctx)
		switch {
		case err == nil:
			return nil
		case strings.Contains(err.Error(), "client rate limiter Wait"): // too little time was left to send the request
			err = cmp.Or(last, err)
		case ctx.Err() != nil:
		case transient(err):
		case settling != nil && settling(err) && time.Since(started) < startup:
		default:
			return fmt.Errorf("%s: %w", what, err)
		}
		if !pause(ctx) {
			return fmt.Errorf("%s: %w; last: %w", what, context.Cause(ctx), err)
		}
		last = err
	}
}
