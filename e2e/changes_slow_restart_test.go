package e2e

import (
	"strings"
	"testing"
)

// TestChangesSlowRestart checks that an apply ends with running controllers, although the last API
// server needs more than 50 seconds to restart.
func TestChangesSlowRestart(t *testing.T) {
	partOf(t, "changes")
	w := newWorld(t, "e2e-slow-restart", kubernetes("encryption")...)
	w.apply(t)
	// Only a leader exits by itself, and the kubelet delays only repeated restarts. The script therefore
	// also kills the controllers twice, so that they are in a back-off whichever node leads.
	old := w.ssh(t, "wudang", "pidof kube-apiserver")
	fault := w.background(t, w.lab.SSH(t.Context(), "wudang", `set -e
until new=$(pidof -o `+old+` kube-apiserver); do sleep 0.05; done
kill -STOP $new
trap 'kill -CONT $new' EXIT
for pause in 40 10; do
	sleep $pause
	for name in kube-controller-manager kube-scheduler; do
		until pid=$(pidof $name); do sleep 0.2; done
		kill -KILL $pid
	done
done`))
	w.edit(t, "dns {", "api_server {\n  args = { v = \"1\" }\n}\n\ndns {")
	r := w.apply(t)
	w.unchanged(t)
	t.Log(r)
	if strings.Contains(r.stdout+r.stderr, "could not confirm") {
		t.Error("the apply warns about the controllers")
	}
	w.ssh(t, "wudang", "pidof kube-controller-manager && pidof kube-scheduler")
	select {
	case err := <-fault.ended:
		if err != nil {
			t.Errorf("staging the fault: %v\n%s", err, fault.stderr.String())
		}
	default:
		t.Error("the apply ended before the fault did")
	}
}
