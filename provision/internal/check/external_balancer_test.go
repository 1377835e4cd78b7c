package check

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestReachAll(t *testing.T) {
	refused := errors.New("connection refused")
	for _, c := range []struct {
		name    string
		answers []string // the API server that answers each connection, in order; "" for a failed connection
		missing []string
		asked   int
		failed  int
	}{
		{"round robin", []string{"a", "b", "c"}, nil, 3, 0},
		{"random", []string{"a", "a", "c", "a", "c", "b"}, nil, 6, 0},
		{"one is left out", []string{"a", "b"}, []string{"emei"}, 24, 0},
		{"one does not answer there", []string{"a", "b", ""}, []string{"emei"}, 24, 8},
		{"an unknown server", []string{"x"}, []string{"emei", "shaolin", "wudang"}, 24, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var hosts []string
			err := new(UnreachedError).reachAll(t.Context(), "api.example.com:6443", map[string]string{"a": "shaolin", "b": "wudang", "c": "emei"}, []string{"shaolin", "huashan"},
				func(_ context.Context, host string) (string, error) {
					answer := c.answers[len(hosts)%len(c.answers)]
					hosts = append(hosts, host)
					if answer == "" {
						return "", refused
					}
					return answer, nil
				})
			var unreached *UnreachedError
			if errors.As(err, &unreached) != (len(c.missing) > 0) {
				t.Fatal(err)
			}
			if len(hosts) != c.asked || !slices.Contains(hosts, "huashan") && c.asked > 1 {
				t.Errorf("asked from %v", hosts)
			}
			if unreached == nil {
				return
			}
			if diff := cmp.Diff(c.missing, unreached.Masters); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if unreached.Failed != c.failed || errors.Is(err, refused) != (c.failed > 0) || !strings.Contains(err.Error(), strings.Join(c.missing, ", ")) || unreached.Hint() == "" {
				t.Errorf("%v", err)
			}
		})
	}
}

// The error after a cancellation reports the cancellation, not the servers that were not reached.
func TestReachAllInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	err := new(UnreachedError).reachAll(ctx, "api.example.com:6443", map[string]string{"a": "shaolin"}, []string{"shaolin"}, func(context.Context, string) (string, error) {
		cancel()
		return "", ctx.Err()
	})
	if !errors.Is(err, context.Canceled) || errors.As(err, new(*UnreachedError)) {
		t.Error(err)
	}
}

// If an API server behind the load balancer never answers, the check times out and its error names
// that server.
func TestReachAllWithASilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), tryTimeout)
		defer cancel()
		asked := 0
		err := new(UnreachedError).reachAll(ctx, "api.example.com:6443", map[string]string{"a": "shaolin", "b": "wudang", "c": "emei"}, []string{"shaolin"}, func(ctx context.Context, _ string) (string, error) {
			asked++
			if server := []string{"c", "a", "b"}[asked%3]; server != "c" {
				return server, nil
			}
			ctx, cancel := context.WithTimeout(ctx, externalAsk)
			defer cancel()
			<-ctx.Done()
			return "", ctx.Err()
		})
		var unreached *UnreachedError
		if !errors.As(err, &unreached) || !slices.Equal(unreached.Masters, []string{"emei"}) || unreached.Connections != asked || unreached.Failed < 3 {
			t.Errorf("%v after %d connections", err, asked)
		}
	})
}

// An attempt that times out reports the servers that it did not reach. The next attempt continues
// with those servers.
func TestReachAllResumes(t *testing.T) {
	search := &UnreachedError{}
	waiting := map[string]string{"a": "shaolin", "b": "wudang", "c": "emei"}
	answers := []string{"a", "b", "c"}
	attempt := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		over, end := context.WithDeadline(ctx, time.Now().Add(-time.Second))
		defer end()
		return search.reachAll(over, "api.example.com:6443", waiting, []string{"shaolin"}, func(context.Context, string) (string, error) {
			answer := answers[0]
			answers = answers[1:]
			return answer, nil
		})
	}
	for _, missing := range [][]string{{"emei", "wudang"}, {"emei"}} {
		var unreached *UnreachedError
		if err := attempt(); !errors.As(err, &unreached) {
			t.Fatal(err)
		}
		if diff := cmp.Diff(missing, unreached.Masters); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
	if err := attempt(); err != nil || search.Connections != 3 {
		t.Errorf("%d connections: %v", search.Connections, err)
	}
}
