package provision

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

const (
	// externalTimeout bounds how long is waited for a load balancer of the user's to
	// have found all API servers: most look every few seconds.
	externalTimeout = 2 * time.Minute
	// externalTries is how many connections are made for each API server before one
	// that none of them reached counts as left out. Of three that are chosen at
	// random, a particular one is missed by 24 connections once in 17,000.
	externalTries = 8
	// externalAsk bounds one of these connections: what is sent to a server behind a
	// firewall is never answered, and has to leave time for the others.
	externalAsk = 3 * time.Second
)

// UnreachedError says which API servers a load balancer of the user's leads
// nobody to.
type UnreachedError struct {
	Endpoint    string
	Masters     []string
	Connections int
	From        int   // hosts
	Failed      int   // of the connections
	Last        error // of those that failed

	reached []string // masters, by attempts of before
}

func (e *UnreachedError) Error() string {
	text := fmt.Sprintf("%s leads to no API server of %s: %d connections from %d hosts, and none reached it", e.Endpoint, strings.Join(e.Masters, ", "), e.Connections, e.From)
	if e.Failed > 0 {
		text += fmt.Sprintf("; %d failed, the last one: %v", e.Failed, e.Last)
	}
	return text
}

func (e *UnreachedError) Unwrap() error { return e.Last }

// Hint is the advice that goes with the error.
func (e *UnreachedError) Hint() string {
	return "look in the load balancer whether it has these servers, at port 6443, and takes them for healthy; if it sends each client to one server by design, remove the block load_balancer \"external\": without it, kinstall asks only whether the endpoint answers"
}

// external reports whether the endpoint is a load balancer of the user's that is
// to be looked at.
func external(inv *inventory.Inventory) bool {
	return inv.LoadBalancer != nil && inv.LoadBalancer.Kind == inventory.BalancerExternal
}

// tryExternal asks the endpoint again and again, from one host after the other,
// until each API server has answered: every one has a certificate of its own. Where
// no master can be reached, that somebody answers has to do.
func (e clusterChecks) tryExternal(ctx context.Context, endpoint cluster.Instance) error {
	inv := e.Fleet.Inventory
	waiting := map[string]string{} // master by the digest of its certificate
	var from []string
	if e.reached == nil {
		e.reached = &UnreachedError{}
	}
	for _, h := range inv.Hosts {
		if e.delta.Unreachable[h.Name] != nil {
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
		ctx, cancel := context.WithTimeout(ctx, externalAsk)
		defer cancel()
		instance := endpoint
		instance.Name, instance.Dial = fmt.Sprintf("%s from %s", inv.Cluster.Endpoint, host), e.Fleet.DialFrom(host)
		answered := ""
		err := instance.Ready(ctx, func(_ context.Context, served []*x509.Certificate) error {
			answered = digestOf(served)
			return nil
		})
		return answered, err
	})
}

// reachAll asks from one host after the other until each of those that are waited
// for has answered, by the digest of its certificate. What it found counts for the
// next attempt, too: one whose time is over goes on where it was.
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
		if ctx.Err() != nil { // the time is up: who has not answered by now is missing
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

// servedDigest is that of the certificate which an API server serves: the one
// that was written to its host last, or else what it shows when it is asked itself.
func (e clusterChecks) servedDigest(ctx context.Context, host string) (string, error) {
	if known := e.latest(host, resource.NewID(resource.KindCertificate, plan.APIServerCertificate)).Files[plan.APIServerCertificate]; known != "" {
		return known, nil
	}
	instance, err := e.instance(e.Fleet.APIServer(host))
	if err != nil {
		return "", err
	}
	digest := ""
	err = instance.Ready(ctx, func(_ context.Context, served []*x509.Certificate) error {
		digest = digestOf(served)
		return nil
	})
	return digest, err
}

// digestOf is the digest of the file on a host that an API server serves: its
// certificate with the chain that its authority had when it was written. A master
// whose turn is yet to come serves the one of before.
func digestOf(served []*x509.Certificate) string {
	var file []byte
	for _, certificate := range served {
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Raw})...)
	}
	return resource.SHA256(file)
}
