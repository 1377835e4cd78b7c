package check

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/cluster"
)

const (
	// externalTimeout limits the wait for an external load balancer to discover all API servers.
	// Most load balancers run their health checks every few seconds.
	externalTimeout = 2 * time.Minute
	// externalTries is the number of connections to try for each API server. A server that none of
	// the connections reaches counts as missing.
	//
	// For example, three servers get 24 connections in total. If the load balancer picks servers at
	// random, the chance that it never picks a given server is 1 in 17,000.
	externalTries = 8
	// externalAsk is the timeout for one connection. A server behind a firewall never answers, and
	// must not use up the time for the other servers.
	externalAsk = 3 * time.Second
)

// UnreachedError lists the API servers to which an external load balancer sent no connection.
type UnreachedError struct {
	Endpoint    string
	Masters     []string
	Connections int
	From        int   // number of hosts that connected
	Failed      int   // number of failed connections
	Last        error // error of the last failed connection

	reached []string // control-plane nodes reached so far, across attempts
}

func (e *UnreachedError) Error() string {
	text := fmt.Sprintf("%s does not forward to the API server on %s: none of %d connections from %s reached it", e.Endpoint, strings.Join(e.Masters, ", "), e.Connections, english.Count(e.From, "host"))
	if e.Failed > 0 {
		text += fmt.Sprintf("; %d failed, last error: %v", e.Failed, e.Last)
	}
	return text
}

func (e *UnreachedError) Unwrap() error { return e.Last }

// Hint tells the user what to do.
func (e *UnreachedError) Hint() string {
	return "check that the load balancer has these servers as backends on port 6443 and considers them healthy; if it sends each client to one server by design, remove the load_balancer \"external\" block: kinstall then checks only that the endpoint responds, and with three or more control-plane nodes installs the load balancer \"local\""
}

// hasExternalBalancer reports whether the inventory declares an external load balancer.
func hasExternalBalancer(inv *inventory.Inventory) bool {
	return inv.LoadBalancer != nil && inv.LoadBalancer.Kind == inventory.BalancerExternal
}

// tryExternal checks that the external load balancer forwards to every API server. It connects to
// the cluster endpoint repeatedly, from different hosts, and recognizes the answering API server by
// its certificate. If no control-plane node is reachable over SSH, the certificates are unknown, so
// an answer from any API server is enough.
func (e Cluster) tryExternal(ctx context.Context, endpoint cluster.Instance) error {
	inv := e.Fleet.Inventory
	// This map lists the API servers that have not answered yet. It maps the digest of each
	// server's certificate to its host name.
	waiting := map[string]string{}
	var from []string
	if e.reached == nil {
		e.reached = &UnreachedError{}
	}
	for _, h := range inv.Hosts {
		if e.Delta.Unreachable[h.Name] != nil {
			continue
		}
		from = append(from, h.Name)
		if !h.Has(inventory.RoleMaster) || slices.Contains(e.reached.reached, h.Name) {
			continue
		}
		digest, err := e.servedDigest(ctx, h.Name)
		if err != nil {
			return err
		}
		waiting[digest] = h.Name
	}
	if len(waiting) == 0 {
		return endpoint.Ready(ctx, nil)
	}
	return e.reached.reachAll(ctx, inv.Cluster.Endpoint.String(), waiting, from, func(ctx context.Context, host string) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, e.Fleet.Scaled(externalAsk))
		defer cancel()
		instance := endpoint
		instance.Name, instance.Dial = fmt.Sprintf("%s from %s", inv.Cluster.Endpoint, host), e.Fleet.DialFrom(host)
		answered := ""
		err := instance.Ready(ctx, func(_ context.Context, served []*x509.Certificate) error {
			answered = keyOf(served)
			return nil
		})
		return answered, err
	})
}

// reachAll connects to the endpoint from one host after another, until every expected API server
// has answered. The map lists the expected servers by the digest of their key. reachAll stores its
// progress in e, so that the next attempt resumes after a timeout.
func (e *UnreachedError) reachAll(ctx context.Context, endpoint string, waiting map[string]string, from []string, ask func(ctx context.Context, host string) (digest string, err error)) error {
	e.Endpoint, e.From = endpoint, len(from)
	for tries := e.Connections + externalTries*len(waiting); e.Connections < tries && len(waiting) > 0; {
		answered, err := ask(ctx, from[e.Connections%len(from)])
		if errors.Is(ctx.Err(), context.Canceled) {
			return ctx.Err()
		}
		e.Connections++
		if err != nil {
			e.Failed, e.Last = e.Failed+1, err
		} else if master := waiting[answered]; master != "" {
			e.reached = append(e.reached, master)
			delete(waiting, answered)
		}
		if ctx.Err() != nil { // timed out: report the remaining servers as missing
			break
		}
	}
	if len(waiting) == 0 {
		return nil
	}
	missing := *e
	missing.Masters = slices.Sorted(maps.Values(waiting))
	return &missing
}

// servedDigest returns the digest of an API server's public key. It uses the key
// last written to the host, or else queries the server directly.
func (e Cluster) servedDigest(ctx context.Context, host string) (string, error) {
	if known := e.servingKey(host); known != "" {
		return known, nil
	}
	instance, err := e.instance(e.Fleet.APIServer(host))
	if err != nil {
		return "", err
	}
	digest := ""
	err = instance.Ready(ctx, func(_ context.Context, served []*x509.Certificate) error {
		digest = keyOf(served)
		return nil
	})
	return digest, err
}
