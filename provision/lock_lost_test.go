package provision

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// A host releases its lock when the SSH connection is lost. If no other run takes the lock in the
// meantime, this run reconnects, takes the lock again and continues.
func TestLockIsReacquired(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	path := f.directory("shaolin")
	delta := f.survey(t)
	for range 2 {
		f.hosts["shaolin"].DropConnections()
		<-f.Machines["shaolin"].SSH().Done()
	}
	f.mustApply(t, delta)
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
	if _, err := f.other(t, fleet.Options{}).Lock(t.Context(), []string{"shaolin"}, "second"); !errors.As(err, new(*ssh.LockedError)) {
		t.Errorf("another run's lock: %v", err)
	}
}

// During a network outage, Connect does not fail at once. It waits while kinstall is still trying
// to take the host's lock again. Health checks rely on this wait to survive a short outage.
func TestConnectWaitsForTheLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	m := f.Machines["shaolin"]
	old := m.SSH()
	h.RefuseDials(3)
	h.DropConnections()
	<-old.Done()
	if _, err := f.Connect(t.Context(), "shaolin"); err != nil {
		t.Fatal(err)
	}
	if m.SSH() == old {
		t.Error("the connection is the dead one")
	}
	conn, err := f.DialFrom(m.Host.Name)(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

func TestLockIsNotReacquired(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, reason string
		patience     time.Duration
		lose         func(t *testing.T, h *testHost)
	}{
		{"another run took the lock", "taken in the meantime by bob", time.Minute, func(t *testing.T, h *testHost) { h.steal(t, "bob") }},
		{"reconnection fails", "within 200ms", 200 * time.Millisecond, func(_ *testing.T, h *testHost) {
			h.RefuseDials(many)
			h.DropConnections()
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFleet(t, fleet.Options{RetakeTimeout: c.patience}, "shaolin")
			path := f.directory("shaolin")
			delta := f.survey(t)
			client := f.Machines["shaolin"].SSH()
			c.lose(t, f.hosts["shaolin"])
			<-client.Done()
			_, err := f.executor().Apply(t.Context(), delta)
			var lost *fleet.LockLostError
			if !errors.As(err, &lost) || lost.Host != "shaolin" || !strings.Contains(err.Error(), c.reason) {
				t.Errorf("Apply: %v", err)
			}
			f.hosts["shaolin"].RefuseDials(0)
			if err := f.Machines["shaolin"].Script(t.Context(), "restore", "mkdir "+path); !errors.As(err, &lost) {
				t.Errorf("a rollback: %v", err)
			}
			absent(t, path)
		})
	}
}

// A run that no longer holds the locks of a majority of the control-plane nodes must stop writing
// to all hosts, because another run may now hold the majority.
func TestMajorityLost(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "wudang", "emei")
	f.roles(map[string]string{"shaolin": inventory.RoleMaster, "wudang": inventory.RoleMaster, "emei": inventory.RoleMaster})
	f.lockAll(t)
	lose := func(name string) {
		f.hosts[name].claim(t, "bob")
		if err := f.Machines[name].Script(t.Context(), "write", "true"); !errors.As(err, new(*fleet.LockLostError)) {
			t.Fatalf("%s: %v", name, err)
		}
	}
	path := f.hosts["emei"].path("/etc/made")
	lose("shaolin")
	if err := f.Machines["emei"].Script(t.Context(), "restore", "mkdir "+path); err != nil {
		t.Errorf("with two of three locks left: %v", err)
	}
	lose("wudang")
	if err := f.Machines["emei"].Script(t.Context(), "restore", "rmdir "+path); !errors.As(err, new(*fleet.LockLostError)) {
		t.Errorf("with one of three locks left: %v", err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
	f.step(plan.Cluster, named("of the cluster"))
	e := f.executor()
	e.connect(&plan.Delta{Plan: f.plan()})
	if _, err := e.newTask(t.Context(), plan.Item{Step: &f.steps[0], Change: &resource.Change{Action: resource.Create}}); !errors.As(err, new(*fleet.LockLostError)) {
		t.Errorf("a cluster-wide step: %v", err)
	}
}

func TestLockLost(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	s := fakes(f)
	for _, h := range f.hosts {
		fake := h.answer
		h.answer = func(script string, stdout, stderr io.Writer) (int, bool) {
			if !strings.Contains(script, "'/test/") {
				return 0, false // run this script for real; only the test's named steps are simulated
			}
			return fake(script, stdout, stderr)
		}
	}
	began, release := s.block("slow")
	slow := f.step("shaolin", named("slow"))
	next := f.step("shaolin", named("next"), slow)
	delta := f.everything(t)
	go func() {
		<-began
		f.hosts["wudang"].steal(t, "bob")
		ctx, stop := f.WhileLocked(t.Context())
		defer stop()
		<-ctx.Done()
		release()
	}()
	report, err := f.executor().Apply(t.Context(), delta)
	var lost *fleet.LockLostError
	if !errors.As(err, &lost) || lost.Host != "wudang" {
		t.Errorf("Apply: %v", err)
	}
	if err != nil && !strings.Contains(err.Error(), "taken in the meantime by bob") {
		t.Errorf("the error does not say who has it: %v", err)
	}
	if report.Interrupted {
		t.Error("a lost lock is no interrupt of the user's")
	}
	want := map[plan.StepID]EventKind{slow: Finished, next: Skipped}
	if diff := cmp.Diff(want, outcomes(report)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
