package preflight_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/internal/preflight"
)

// Port 2379 is closed, 2380 rejects connections, and 6443 accepts them.
func TestReachablePorts(t *testing.T) {
	t.Parallel()
	script := "has() { command -v $1 >/dev/null; }\n" + preflight.Connectivity().Script
	got := onShaolin(t, "iptables ip6tables bash perl socat ss", map[string]string{"check": script, "without-perl": "perl() { false; }\n" + script}, `for program in iptables ip6tables; do
	ip netns exec peer $program -A INPUT -p tcp --dport 2380 -j REJECT
done
ip netns exec peer socat TCP6-LISTEN:6443,fork /dev/null >&2 &
until ip netns exec peer ss -ltn | grep -q 6443; do :; done
sh ./check 203.0.113.12,2379 203.0.113.12,2380 203.0.113.12,6443 fd00:27::12,2379 fd00:27::12,2380 fd00:27::12,6443
sh ./without-perl 203.0.113.12,2379 203.0.113.12,6443 203.0.113.99,6443`)
	want := "tried\n203.0.113.12,2379\n203.0.113.12,6443\nfd00:27::12,2379\nfd00:27::12,6443\n" + "tried\n203.0.113.12,2379\n203.0.113.12,6443\n"
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
