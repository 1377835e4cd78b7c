package e2e

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestBenchmarkWorker adds one worker to a cluster of ten hosts. It measures the duration of the
// apply, the bytes sent, the hosts changed and the client requests lost. It compares the duration
// and the bytes with those of the first installation. The cluster uses static routes, so every host
// needs a route to the new worker. The test logs the measurements and does not fail on slow
// results.
func TestBenchmarkWorker(t *testing.T) {
	partOf(t, "bench")
	w := newWorld(t, "bench-worker", append(kubernetes("cluster"), "testdata/six-workers.hcl")...)
	sent := w.sent(t)
	ten := w.apply(t)
	tenSent := w.sent(t) - sent

	w.edit(t, "count   = 6\n", "count   = 7\n")
	if err := w.lab.Up(t.Context(), w.machines(t)); err != nil {
		t.Fatal(err)
	}
	client := w.poll(t, "through the balancer", addresses["emei"]+":8443", "/version")
	sent = w.sent(t)
	one := w.apply(t)
	oneSent := w.sent(t) - sent
	seen := client()
	node := w.mustKubectl(t, "get", "node", "worker-6", "--no-headers")
	if !strings.Contains(node, " Ready ") {
		t.Errorf("the new node: %s", node)
	}
	t.Logf("ten hosts from bare machines: %.1f s, %d MB sent", ten.elapsed.Seconds(), tenSent/1e6)
	t.Logf("one worker more: %.1f s (%.2f of it), %d MB sent (%.2f of it)", one.elapsed.Seconds(), one.elapsed.Seconds()/ten.elapsed.Seconds(),
		oneSent/1e6, float64(oneSent)/float64(tenSent))
	for line := range strings.SplitSeq(one.stdout, "\n") {
		if strings.HasPrefix(line, "Plan: ") {
			t.Log(line)
		}
	}
	t.Log(seen)
}

// switchPort is the interface that connects the simulated workstation to the lab's network.
const switchPort = "br0"

// The method sent returns the number of bytes that the simulated workstation has sent to the
// machines.
func (w *world) sent(t *testing.T) int64 {
	t.Helper()
	var links []struct {
		Stats64 struct {
			TX struct{ Bytes int64 }
		}
	}
	r := w.exec(t, "ip", "-json", "-stats", "link", "show", "dev", switchPort)
	if err := json.Unmarshal([]byte(r.stdout), &links); err != nil || len(links) != 1 {
		t.Fatalf("%v: %s", err, r)
	}
	return links[0].Stats64.TX.Bytes
}
