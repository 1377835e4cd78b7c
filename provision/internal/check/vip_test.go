package check

import (
	"errors"
	"net/netip"
	"testing"
)

func TestVIPHolder(t *testing.T) {
	vip := netip.MustParseAddr("10.88.0.40")
	down := errors.New("down")
	for _, c := range []struct {
		name  string
		peers []peer
		want  string
		err   bool
	}{
		{"one", []peer{{host: "wudang"}, {host: "emei", has: true}}, "emei", false},
		{"none", []peer{{host: "wudang"}, {host: "emei"}}, "", true},
		{"two", []peer{{host: "wudang", has: true}, {host: "emei", has: true}}, "", true},
		{"one, and who knows of the other", []peer{{host: "wudang", err: down}, {host: "emei", has: true}}, "emei", true},
		{"no host can be queried", []peer{{host: "wudang", err: down}}, "", true},
	} {
		got, err := vipHolder(c.peers, vip)
		if got != c.want || (err != nil) != c.err {
			t.Errorf("%s: %q, %v", c.name, got, err)
		}
	}
}
