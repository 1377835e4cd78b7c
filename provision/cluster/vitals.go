package cluster

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
)

// MemberVitals queries one member. Both results are false if the member is healthy or stopped, or
// rejects kinstall.
func MemberVitals(ctx context.Context, m Member, tlsConfig *tls.Config) (silent, leaderless bool) {
	v := queryMember(ctx, m, tlsConfig)
	return v.timedOut, v.status != nil && v.status.Leader == 0
}

// Serves is Ready followed by a read from etcd, because /readyz caches its check of etcd. The error
// is ErrNoAPI if the server is stopped.
func (i Instance) Serves(ctx context.Context) error {
	err := i.ready(ctx, nil)
	if err == nil {
		var response *http.Response
		if response, err = i.get(ctx, "/api/v1/namespaces/"+metav1.NamespaceSystem); err == nil {
			defer response.Body.Close()
			if response.StatusCode < http.StatusInternalServerError {
				return nil
			}
			err = fmt.Errorf("a read returned %s", response.Status)
		}
	}
	if refused(err) {
		return ErrNoAPI
	}
	return &fact.NotReadyError{Server: i.Name, Err: err}
}

// FirstServing returns the name of the first API server that serves a read, or "" if none does. Each one
// has a head start before the next, which ends if it fails, so a healthy cluster gets only one check.
func FirstServing(ctx context.Context, servers []Instance, headStart time.Duration) string {
	var checks panics.Group
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	serving := make(chan string, len(servers))
	for _, server := range servers {
		next, start := context.WithTimeout(ctx, headStart)
		checks.Go(func() error {
			defer start()
			if server.Serves(ctx) == nil {
				serving <- server.Name
				cancel()
			}
			return nil
		})
		if <-next.Done(); ctx.Err() != nil {
			break
		}
	}
	_ = checks.Wait()
	close(serving)
	return <-serving
}

// probedKubelets limits SilentKubelets to what the client's rate limit allows at once.
const probedKubelets = 200

// SilentKubelets returns the nodes whose kubelet the API server can't reach within the limit. It
// returns none unless at least as many answer in half of that time, because the API server or the
// whole cluster may be slow.
func (c *Client) SilentKubelets(ctx context.Context, nodes []string, limit time.Duration) (silent []string) {
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if c.missingKubeletBinding(ctx) != nil {
		return nil
	}
	nodes = nodes[:min(len(nodes), probedKubelets)]
	errs, took := make([]error, len(nodes)), make([]time.Duration, len(nodes))
	panics.Each(len(nodes), func(i int) {
		errs[i] = c.core.Get().Resource("nodes").Name(nodes[i]).SubResource("proxy").Suffix("healthz").MaxRetries(0).Do(ctx).Error()
		took[i] = time.Since(started)
	})
	quick := 0
	for i, err := range errs {
		if errors.Is(err, context.DeadlineExceeded) || err != nil && strings.Contains(err.Error(), "no route to host") {
			silent = append(silent, nodes[i])
		} else if took[i] <= limit/2 {
			quick++
		}
	}
	if quick < len(silent) {
		return nil
	}
	return silent
}

// Syncs holds an etcd member's counters of fdatasync calls on its write-ahead log.
type Syncs struct{ calls, fast, seconds float64 }

// ReadSyncs reads a member's counters, or returns nil if it can't. A call counts as fast up to the
// first bucket above etcd's default heartbeat interval.
func ReadSyncs(ctx context.Context, m Member, tlsConfig *tls.Config) *Syncs {
	ctx, cancel := context.WithTimeout(ctx, m.TimeoutFactor.Times(tryTimeout))
	defer cancel()
	response, err := Instance{Server: Server{Address: strings.TrimPrefix(m.ClientURL, "https://"), Dial: m.Dial}, TLS: tlsConfig}.get(ctx, "/metrics")
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	const metric = "etcd_disk_wal_fsync_duration_seconds"
	var s Syncs
	missing := map[string]*float64{metric + "_count": &s.calls, metric + `_bucket{le="0.128"}`: &s.fast, metric + "_sum": &s.seconds}
	for lines := bufio.NewScanner(io.LimitReader(response.Body, 4<<20)); lines.Scan(); {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if value, err := strconv.ParseFloat(text, 64); err == nil && missing[name] != nil {
			*missing[name] = value
			if delete(missing, name); len(missing) == 0 {
				return &s
			}
		}
	}
	return nil
}

// SlowSince returns the mean duration of a member's fdatasync calls since s was read, if there were
// several and none was fast. Otherwise it returns 0. It waits for enough calls until ctx ends.
func (s Syncs) SlowSince(ctx context.Context, m Member, tlsConfig *tls.Config) time.Duration {
	const several = 3
	for {
		now := ReadSyncs(ctx, m, tlsConfig)
		if now == nil || now.fast != s.fast {
			return 0
		}
		if calls := now.calls - s.calls; calls >= several {
			return time.Duration((now.seconds - s.seconds) / calls * float64(time.Second))
		}
		if !pause(ctx) {
			return 0
		}
	}
}

// ReachesEtcd reports whether an error of Instance.Serves is an answer that does not blame etcd.
func ReachesEtcd(err error) bool {
	notReady, answered := errors.AsType[*fact.NotReadyError](err)
	return answered && !strings.Contains(notReady.Err.Error(), "etcd")
}
