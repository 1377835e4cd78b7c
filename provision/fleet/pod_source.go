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

// testSource sends four ICMP packets from the pod's address, and one from the host's own. If they
// arrive, it tries UDP.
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
	// Each packet has an IPv4 header, which the kernel completes.
	packet := func(protocol int, from netip.Addr, payload string) []string {
		return []string{fmt.Sprintf("450000200000000040%02x0000%x%x%s", protocol, from.As4(), t.ToAddress.As4(), payload)}
	}
	arrivals := func(group, counter string, packets []string) int {
		before := run(t.To, "count", group, counter)
		run(t.From, append([]string{"send"}, packets...)...)
		return run(t.To, "count", group, counter) - before
	}
	const (
		icmp, udp   = 1, 17
		maskRequest = "1100eeff0000000000000000" // nothing else sends one, and Linux counts it without an answer
		toDiscard   = "00090009000c000000000000" // from and to port 9, where nothing listens
	)
	fromPod := slices.Repeat(packet(icmp, t.Pod, maskRequest), 4)
	icmpCount := arrivals("IcmpMsg", "InType17", append(fromPod, packet(icmp, t.FromAddress, maskRequest)...))
	// A security group may allow ICMP from anywhere. Other traffic raises the counter of UDP, too.
	passed = icmpCount > 1 && arrivals("Udp", "NoPorts", slices.Repeat(packet(udp, t.Pod, toDiscard), 16)) >= 8
	switch {
	case !ok:
		return false, "the test needs perl or python3, and a raw socket"
	case passed:
		return true, ""
	case icmpCount > 1:
		return false, "ICMP arrives from a pod address, but UDP does not"
	case icmpCount < 1:
		return false, "the test's ICMP packets are blocked"
	case run(t.To, "filters", t.ToAddress.String(), t.Pod.String()) > 0 || !ok:
		return false, "the test's packets were dropped, possibly by the receiving host"
	}
	return false, ""
}
