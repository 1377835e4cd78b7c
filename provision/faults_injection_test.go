package provision

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// injectedFault is a fault that hits a host during an apply.
type injectedFault struct {
	name   string
	inject func(t *testing.T, w *faultWorld, h *testHost)
	// undo removes the fault after the apply has ended.
	undo func(t *testing.T, w *faultWorld)
	// keepAlive, if set, is the apply's SSH keepalive interval. It is for faults that the apply can
	// detect only by a missed keepalive.
	keepAlive time.Duration
	// The field kills is true if the fault kills the apply, which must then run in a separate
	// process.
	kills bool
}

var injectedFaults = []injectedFault{
	{name: "killed", kills: true, inject: func(_ *testing.T, w *faultWorld, _ *testHost) {
		_ = w.apply.Process.Kill()
	}},
	{name: "connection", inject: func(_ *testing.T, _ *faultWorld, h *testHost) {
		h.DropConnections()
	}},
	{name: "black hole", keepAlive: time.Second, inject: func(_ *testing.T, _ *faultWorld, h *testHost) {
		h.SwallowConnections()
	}, undo: func(_ *testing.T, w *faultWorld) {
		w.hosts[faultHosts[0]].DropConnections()
	}},
	{name: "power", inject: func(t *testing.T, w *faultWorld, h *testHost) {
		h.power.Lock()
		defer h.power.Unlock()
		w.points.cutPower(h)
		h.DropConnections()
		h.boot(t)
	}},
	{name: "disk full", inject: func(t *testing.T, _ *faultWorld, h *testHost) {
		err := os.WriteFile(h.path("/ballast"), make([]byte, 2*diskSize), 0o600)
		if !errors.Is(err, unix.ENOSPC) {
			t.Errorf("the disk is not full: %v", err)
		}
	}, undo: func(_ *testing.T, w *faultWorld) {
		for _, h := range w.hosts {
			_ = os.Remove(h.path("/ballast"))
		}
	}},
	{name: "disk read-only", inject: func(t *testing.T, w *faultWorld, h *testHost) {
		err := unix.Mount("", h.dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, "")
		if errors.Is(err, unix.EBUSY) { // the fault can't be injected while a file is open for writing; try again at the next command
			w.points.postpone()
		} else if err != nil {
			t.Error(err)
		}
	}, undo: func(t *testing.T, w *faultWorld) {
		for _, h := range w.hosts {
			if err := unix.Mount("", h.dir, "", unix.MS_REMOUNT, ""); err != nil {
				t.Fatal(err)
			}
		}
	}},
	{name: "clock", inject: func(t *testing.T, _ *faultWorld, h *testHost) {
		h.program(t, "date", `exec /bin/date -d "@$(($(/bin/date +%s) + 3600))" "$@"`+"\n")
	}, undo: func(_ *testing.T, w *faultWorld) {
		for _, h := range w.hosts {
			_ = os.Remove(filepath.Join(h.bin, "date"))
		}
	}},
	{name: "lock", inject: func(t *testing.T, _ *faultWorld, h *testHost) {
		if err := os.WriteFile(h.path(fleet.LockPath), []byte("apply by somebody else\nanother token\n"), 0o644); err != nil {
			t.Error(err)
		}
	}},
	{name: "second apply", inject: func(t *testing.T, w *faultWorld, _ *testHost) {
		other := fleet.New(w.inventory, w.authorities, fleet.Options{})
		defer other.Close()
		release, err := other.Lock(t.Context(), faultHosts, "apply")
		var locked *ssh.LockedError
		if !errors.As(err, &locked) {
			t.Errorf("a second apply got the locks: %v", err)
		}
		release()
	}},
}
