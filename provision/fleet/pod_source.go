package fleet

import (
	"context"
	_ "embed"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/shell"
)

//go:embed pod_source.sh
var podSourceScript string

// DroppedSources runs the tests, and returns those whose packets from the pod's address were
// dropped. A test that can't be run is not returned: the check after the installation covers it.
func (f *Fleet) DroppedSources(ctx context.Context, tests []plan.SourceTest) (dropped []plan.SourceTest) {
	drops := make([]bool, len(tests))
	var group panics.Group
	group.SetLimit(f.Options.Parallelism)
	for i, t := range tests {
		group.Go(func() error {
			drops[i] = f.dropsSource(ctx, t)
			return nil
		})
	}
	_ = group.Wait()
	for i, t := range tests {
		if drops[i] {
			dropped = append(dropped, t)
		}
	}
	return dropped
}

// dropsSource sends four packets from the pod's address, and then one from the host's own. It
// reports whether only one arrived.
func (f *Fleet) dropsSource(ctx context.Context, t plan.SourceTest) bool {
	ok := true
	run := func(host string, words ...string) int {
		if !ok {
			return 0
		}
		said, err := f.Machines[host].Look(ctx, "test the network", podSourceScript+shell.Join(words...)+"\n")
		ok = err == nil
		n, _ := strconv.Atoi(strings.TrimSpace(said))
		return n
	}
	// An IPv4 header, which the kernel completes, and an ICMP address mask request.
	packet := func(from netip.Addr) string {
		return fmt.Sprintf("450000200000000040010000%x%x1100eeff0000000000000000", from.As4(), t.ToAddress.As4())
	}
	pod := packet(t.Pod)
	before := run(t.To, "expect", t.ToAddress.String(), t.Pod.String())
	run(t.From, "send", pod, pod, pod, pod, packet(t.FromAddress))
	after := run(t.To, "count")
	return ok && after == before+1
}
