package e2e

import (
	"context"
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan"
)

// dropForeignSources makes the lab's bridge drop packets from addresses that are not the machines',
// as a cloud does, until the test ends.
func (w *world) dropForeignSources(t *testing.T) {
	t.Helper()
	const script = `echo "$1" >/proc/sys/net/bridge/bridge-nf-call-iptables && iptables "$2" FORWARD ! -s 10.88.0.0/16 -j DROP`
	if r := w.exec(t, "sh", "-c", script, "-", "1", "-A"); r.code != 0 {
		t.Fatal(r)
	}
	t.Cleanup(func() {
		if said, err := w.lab.Exec(context.Background(), "sh", "-c", script, "-", "0", "-D").CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, said)
		}
	})
}

func droppedPodAddresses(t *testing.T, w *world) {
	w.dropForeignSources(t)
	problems := w.problems(t)
	if len(problems) != len(nodes) || slices.ContainsFunc(problems, func(p plan.Problem) bool { return p.Code != "pod-addresses-dropped" }) {
		t.Errorf("problems: %+v", problems)
	}
}
