package fleet

import (
	"context"
	_ "embed"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/shell"
)

//go:embed pod_source.sh
var podSourceScript string

// DroppedSources is like UnprovenSources, without the tests that have no result.
func (f *Fleet) DroppedSources(ctx context.Context, tests []plan.SourceTest) []plan.SourceTest {
	return slices.DeleteFunc(f.UnprovenSources(ctx, tests), func(t plan.SourceTest) bool { return t.Unknown != "" })
}

// UnprovenSources runs the tests, and returns those that have failed or have no result.
func (f *Fleet) UnprovenSources(ctx context.Context, tests []plan.SourceTest) (unproven []plan.SourceTest) {
	tests, passed := slices.Clone(tests), make([]bool, len(tests))
	var group panics.Group
	group.SetLimit(f.Options.Parallelism)
	for i, t := range tests {
		group.Go(func() error {
			passed[i], tests[i].Unknown = f.testSource(ctx, t)
			return nil
		})
	}
	_ = group.Wait()
	for i, t := range tests {
		if !passed[i] {
			unproven = append(unproven, t)
		}
	}
	return unproven
}

// testSource sends four packets from the pod's address, and then one from the host's own.
func (f *Fleet) testSource(ctx context.Context, t plan.SourceTest) (passed bool, unknown string) {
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
	before := run(t.To, "count")
	run(t.From, "send", pod, pod, pod, pod, packet(t.FromAddress))
	switch arrived := run(t.To, "count") - before; {
	case !ok:
		return false, "the test needs perl or python3, and a raw socket"
	case arrived > 1:
		return true, ""
	case arrived < 1:
		return false, "the test's ICMP packets are blocked"
	case run(t.To, "filters", t.ToAddress.String(), t.Pod.String()) > 0 || !ok:
		return false, "the test's packets were dropped, possibly by the receiving host"
	}
	return false, ""
}
