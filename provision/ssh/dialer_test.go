package ssh

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestTCPTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		target Target
		logins int64
		fails  bool
	}{
		"another host has answered": {Target{Address: "192.0.2.1", DefaultTimeout: true}, 1, true},
		"no host has answered":      {Target{Address: "192.0.2.1", DefaultTimeout: true}, 0, false},
		"the user's timeout":        {Target{Address: "192.0.2.1"}, 1, false},
		"a DNS lookup":              {Target{Address: "host.example", DefaultTimeout: true}, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &Dialer{opts: Options{TCPTimeout: 4 * time.Second}}
			d.hostLogins.Store(c.logins)
			_, err := d.limitTCP(t.Context(), &c.target, func(ctx context.Context, _ *Target) (net.Conn, error) {
				time.Sleep(5 * time.Second)
				return nil, ctx.Err()
			})
			if (err != nil) != c.fails {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
