package e2e

import (
	"context"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

const (
	probeInterval = 500 * time.Millisecond // each client alternates between a read and a write
	probeTimeout  = 5 * time.Second        // for a response, and for the watch event of a write
	probeStable   = 10 * time.Second       // a path works again after this time without a failure
)

// The kinds of paths to the API.
const (
	viaServer   = "API server"
	viaBalancer = "load balancer"
	viaService  = "Service"
)

type apiPath struct {
	kind, address string
	dial          func(ctx context.Context, network, address string) (net.Conn, error)
}

// apiClient is a client-go client with connections of its own.
type apiClient struct {
	apiPath
	*corev1.CoreV1Client
	kept bool // it keeps one HTTP/2 connection; otherwise each request opens a connection
	http *http.Client

	mu          sync.Mutex
	connections []net.Conn
	watched     net.Conn             // the connection on which the informer began; unlike requests, it stays there after a GOAWAY
	requests    []probeRequest       // in the order of their start
	events      map[string]time.Time // when the informer delivered each object; nil without an informer
}

type probeRequest struct {
	begun, ended time.Time // ended is zero while the request is in flight
	err          error
}

func newAPIClient(t *testing.T, admin *rest.Config, path apiPath, kept bool) *apiClient {
	c := &apiClient{apiPath: path, kept: kept}
	config := rest.CopyConfig(admin)
	config.Host, config.ServerName, config.QPS = "https://"+path.address, "kubernetes.default.svc", -1
	config.Proxy = http.ProxyURL(nil)
	config.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := path.dial(ctx, network, address)
		if err == nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.connections = append(c.connections, conn)
		}
		return conn, err
	}
	if kept {
		c.http = must(rest.HTTPClientFor(config))
	} else {
		c.http = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: config.Dial, TLSClientConfig: must(rest.TLSConfigFor(config))}}
	}
	c.CoreV1Client = must(corev1.NewForConfigAndClient(config, c.http))
	t.Cleanup(c.disconnect)
	return c
}

func (c *apiClient) disconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.connections {
		conn.Close()
	}
}

// certificate identifies the API server behind the client's connection.
func (c *apiClient) certificate(ctx context.Context) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	response, err := c.http.Do(must(http.NewRequestWithContext(ctx, http.MethodGet, "https://"+c.address+"/version", nil)))
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if c.kept && response.ProtoMajor != 2 {
		return nil, fmt.Errorf("the connection uses %s", response.Proto)
	}
	return response.TLS.PeerCertificates[0], nil
}

// connectTo returns a client with a kept connection to the API server that has the certificate, or
// to any API server if the certificate is nil.
func connectTo(t *testing.T, admin *rest.Config, path apiPath, server *x509.Certificate) (c *apiClient) {
	t.Helper()
	eventually(t, time.Minute, "a connection through "+path.address, func() string {
		for range 30 {
			c = newAPIClient(t, admin, path, true)
			found, err := c.certificate(t.Context())
			if err != nil {
				return err.Error()
			}
			if server == nil || server.Equal(found) {
				return ""
			}
			defer c.disconnect() // until then, it makes a least-connections balancer prefer other servers
		}
		return "all connections went to other API servers"
	})
	return c
}

// apiProbe reads, writes and watches ConfigMaps on several paths. It never retries a request.
type apiProbe struct {
	namespace string
	clients   []*apiClient
	// stop waits for the requests in flight, and returns the time at which the probe stopped sending.
	stop func() time.Time

	mu           sync.Mutex
	acknowledged map[string]time.Time
}

// startProbe returns when each client has read and written. The kept connections through a load
// balancer or the Service begin on the API server with the given certificate, unless that is nil.
func startProbe(t *testing.T, admin *rest.Config, paths []apiPath, server *x509.Certificate) *apiProbe {
	t.Helper()
	p := &apiProbe{acknowledged: map[string]time.Time{}}
	for _, path := range paths {
		wanted := server
		if path.kind == viaServer {
			wanted = nil
		}
		p.clients = append(p.clients, connectTo(t, admin, path, wanted), newAPIClient(t, admin, path, false))
	}
	namespace, err := p.clients[0].Namespaces().Create(t.Context(), &v1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "probe-"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	p.namespace = namespace.Name

	sending, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	p.stop = sync.OnceValue(func() time.Time {
		defer running.Wait()
		cancel()
		return time.Now()
	})
	t.Cleanup(func() { p.stop() })
	for i, c := range p.clients {
		if c.kept {
			c.inform(t.Context(), p.namespace)
		}
		running.Go(func() {
			for tick := time.Tick(probeInterval); sending.Err() == nil; <-tick {
				running.Go(func() { p.send(t.Context(), i) })
			}
		})
	}
	eventually(t, 30*time.Second, "the probe works before the fault", func() string {
		for _, r := range p.results(time.Now(), time.Now()) {
			if len(r.failures) > 0 || r.succeeded < 2 || r.kept && r.events == 0 {
				return r.String()
			}
		}
		return ""
	})
	return p
}

func (c *apiClient) inform(ctx context.Context, namespace string) {
	c.events = map[string]time.Time{}
	_, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(c.RESTClient(), "configmaps", namespace, fields.Everything()),
		ObjectType:    &v1.ConfigMap{},
		Handler: cache.ResourceEventHandlerFuncs{AddFunc: func(object any) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.events[object.(*v1.ConfigMap).Name] = time.Now()
		}},
	})
	go informer.RunWithContext(ctx)
	waiting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cache.WaitForCacheSync(waiting.Done(), informer.HasSynced) // startProbe reports an informer without events
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watched = c.connections[len(c.connections)-1]
}

// send sends a client's next request.
func (p *apiProbe) send(ctx context.Context, index int) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	c := p.clients[index]
	c.mu.Lock()
	n := len(c.requests)
	c.requests = append(c.requests, probeRequest{begun: time.Now()})
	c.mu.Unlock()

	request, written := c.RESTClient().Get().Resource("namespaces").Name(p.namespace), ""
	if (index+n)%2 == 0 {
		written = fmt.Sprintf("write-%d-%d", index, n)
		request = c.RESTClient().Post().Namespace(p.namespace).Resource("configmaps").Body(&v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: written}})
	}
	err := request.MaxRetries(0).Do(ctx).Error()

	c.mu.Lock()
	c.requests[n].ended, c.requests[n].err = time.Now(), err
	c.mu.Unlock()
	if err == nil && written != "" {
		p.mu.Lock()
		p.acknowledged[written] = time.Now()
		p.mu.Unlock()
	}
}

// probeResult is one client's view of a fault. Its durations count from the start of the fault.
type probeResult struct {
	apiPath
	kept              bool
	succeeded, events int
	failures          []error
	closed            bool          // the informer's first connection was closed
	requestsBack      time.Duration // the response to the request after the last failed one
	watchBack         time.Duration // the last event that was later than probeTimeout
	lastSuccess       time.Duration
	observed          time.Duration
	undecided         bool // a response or an event is slow, but has not timed out yet
}

// recovery is the time until the path worked again for good. It is valid if the result is stable.
func (r probeResult) recovery() time.Duration { return max(r.requestsBack, r.watchBack) }

func (r probeResult) stable() bool { return r.observed-r.recovery() >= probeStable }

func (r probeResult) String() string {
	back := func(d time.Duration) string {
		switch {
		case d == 0:
			return "no outage"
		case r.observed-d < probeStable:
			return fmt.Sprintf("not stable after %.0f s", r.observed.Seconds())
		}
		return fmt.Sprintf("back after %.1f s", d.Seconds())
	}
	connection, watch := "new", ""
	if r.kept {
		connection, watch = "kept", fmt.Sprintf("; watch: %s; connection closed: %t", back(r.watchBack), r.closed)
	}
	text := fmt.Sprintf("%s %s, %s: %d of %d failed, %s%s", r.kind, r.address, connection, len(r.failures), len(r.failures)+r.succeeded, back(r.requestsBack), watch)
	if n := len(r.failures); n > 0 {
		text += fmt.Sprintf("; last error: %v", r.failures[n-1])
	}
	return text
}

func (p *apiProbe) results(fault, now time.Time) (results []probeResult) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.clients {
		results = append(results, c.result(fault, now, p.acknowledged))
	}
	return results
}

func (c *apiClient) result(fault, now time.Time, acknowledged map[string]time.Time) probeResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := probeResult{apiPath: c.apiPath, kept: c.kept, events: len(c.events), observed: now.Sub(fault)}
	failing := false
	for _, request := range c.requests {
		switch {
		case request.ended.IsZero():
			r.undecided = r.undecided || now.Sub(request.begun) > probeInterval
		case request.err != nil:
			r.failures, r.requestsBack, failing = append(r.failures, request.err), r.observed, true
		default:
			r.succeeded++
			r.lastSuccess = request.ended.Sub(fault)
			if failing {
				r.requestsBack, failing = r.lastSuccess, false
			}
		}
	}
	if !c.kept {
		return r
	}
	r.closed = c.watched != nil && c.watched.SetWriteDeadline(time.Time{}) != nil // fails only on a closed connection
	for name, written := range acknowledged {
		arrived, ok := c.events[name]
		if !ok {
			arrived, r.undecided = now, r.undecided || now.Sub(written) > probeInterval
		}
		if arrived.Sub(written) > probeTimeout {
			r.watchBack = max(r.watchBack, arrived.Sub(fault))
		}
	}
	return r
}

// checkWrites checks that an API server has every acknowledged write of a stopped probe.
func (p *apiProbe) checkWrites(t *testing.T, server *apiClient) {
	t.Helper()
	stored, err := server.ConfigMaps(p.namespace).List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Errorf("list the writes at %s: %v", server.address, err)
		return
	}
	lost := maps.Clone(p.acknowledged)
	for _, object := range stored.Items {
		delete(lost, object.Name)
	}
	if len(lost) > 0 {
		t.Errorf("%s lacks acknowledged writes: %v", server.address, slices.Sorted(maps.Keys(lost)))
	}
}

func TestProbeResult(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	good := func(begun, ended int64) probeRequest { return probeRequest{at(begun), at(ended), nil} }
	bad := func(begun int64) probeRequest {
		return probeRequest{at(begun), at(begun + 5), context.DeadlineExceeded}
	}
	prompt := map[string]time.Time{"write": at(2)}
	for name, c := range map[string]struct {
		requests []probeRequest
		events   map[string]time.Time
		recovery time.Duration
		stable   bool
	}{
		"no outage":     {[]probeRequest{good(1, 1)}, prompt, 0, true},
		"failover":      {[]probeRequest{bad(1), good(4, 8), good(9, 9)}, prompt, 8 * time.Second, true},
		"second outage": {[]probeRequest{bad(1), good(2, 2), bad(24), good(25, 25)}, prompt, 25 * time.Second, false},
		"no recovery":   {[]probeRequest{bad(1), {begun: at(28)}}, prompt, 30 * time.Second, false},
		"late event":    {[]probeRequest{good(1, 1)}, map[string]time.Time{"write": at(12)}, 12 * time.Second, true},
		"silent watch":  {[]probeRequest{good(1, 1)}, nil, 30 * time.Second, false},
	} {
		r := (&apiClient{kept: true, requests: c.requests, events: c.events}).result(at(0), at(30), map[string]time.Time{"write": at(1)})
		if r.recovery() != c.recovery || r.stable() != c.stable {
			t.Errorf("%s: recovery %s, stable %t; want %s, %t", name, r.recovery(), r.stable(), c.recovery, c.stable)
		}
	}
}
