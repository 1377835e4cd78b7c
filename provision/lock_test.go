package provision

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Passing the constant many to RefuseDials makes a host refuse all connections.
const many = 1 << 30

// steal simulates another run that takes the host's lock. It drops the host's connections, refuses
// new ones, and takes the lock under the given name.
func (h *testHost) steal(t *testing.T, by string) {
	h.RefuseDials(many)
	h.DropConnections()
	file, err := os.OpenFile(h.path(fleet.LockPath), os.O_RDWR, 0)
	if err != nil {
		t.Error(err)
		return
	}
	t.Cleanup(func() { file.Close() })
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		t.Error(err)
	}
	h.claim(t, by)
	h.RefuseDials(0)
}

// claim writes the name and token of another run to the host's lock file.
func (h *testHost) claim(t *testing.T, by string) {
	if err := os.WriteFile(h.path(fleet.LockPath), []byte(by+"\nanother token\n"), 0o644); err != nil {
		t.Error(err)
	}
}

// The method other returns a second fleet for the same hosts, to simulate another kinstall run.
func (f *testFleet) other(t *testing.T, options fleet.Options) *fleet.Fleet {
	other := fleet.New(f.inventory, f.authorities, options)
	t.Cleanup(func() { other.Close() })
	return other
}

// The method roles sets the roles of the inventory's hosts from a map of host name to role.
func (f *testFleet) roles(roles map[string]string) {
	f.inventory.Cluster.ServiceCIDR = netip.MustParsePrefix("10.96.0.0/12")
	for i := range f.inventory.Hosts {
		h := &f.inventory.Hosts[i]
		if role := roles[h.Name]; role != "" {
			h.Roles, h.Kubelet = []string{role}, &inventory.Kubelet{}
		}
	}
}

// The method directory adds a step that creates a directory on the host, and returns the
// directory's path. The step does not need root.
func (f *testFleet) directory(host string) string {
	path := f.hosts[host].path("/etc/made")
	f.step(host, resource.Directory{Path: path, Ownership: byRoot(0o755)})
	return path
}

func absent(t *testing.T, path string) {
	t.Helper()
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s was made: %v", path, err)
	}
}

// Two runs can't hold locks at the same time even if they change different hosts, because both
// would change the same cluster.
func TestLockOfDisjointHosts(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "wudang", "emei", "huashan")
	f.roles(map[string]string{"shaolin": inventory.RoleMaster, "emei": inventory.RoleEtcd})
	free, err := f.Lock(t.Context(), []string{"wudang"}, "first")
	if err != nil {
		t.Fatal(err)
	}
	other := f.other(t, fleet.Options{})
	_, err = other.Lock(t.Context(), []string{"huashan"}, "second")
	var locked *ssh.LockedError
	if !errors.As(err, &locked) || locked.Host != "shaolin" || !strings.HasPrefix(locked.Holder, "first by ") {
		t.Fatalf("the second run: %v", err)
	}
	free()
	free, err = other.Lock(t.Context(), []string{"huashan"}, "second")
	if err != nil {
		t.Fatal(err)
	}
	defer free()
	for host, want := range map[string]bool{"shaolin": true, "emei": true, "huashan": true, "wudang": false} {
		content, err := os.ReadFile(f.hosts[host].path(fleet.LockPath))
		if err != nil {
			t.Fatal(err)
		}
		if bytes.HasPrefix(content, []byte("second by ")) != want {
			t.Errorf("%s: the lock's file holds %q", host, content)
		}
	}
}

func TestLockWithoutSomeControlPlaneNodes(t *testing.T) {
	t.Parallel()
	var said []string
	f := newUnlockedFleet(t, fleet.Options{Log: func(text string) { said = append(said, text) }}, "shaolin", "wudang", "emei", "huashan")
	f.roles(map[string]string{"shaolin": inventory.RoleMaster, "wudang": inventory.RoleMaster, "emei": inventory.RoleMaster})
	f.hosts["wudang"].Close()
	free, err := f.Lock(t.Context(), []string{"huashan"}, "first")
	if err != nil {
		t.Fatalf("with two of three control-plane nodes: %v", err)
	}
	if text := strings.Join(said, "\n"); len(said) != 1 || !strings.Contains(text, "wudang can't be locked") || !strings.Contains(text, "connection refused") {
		t.Errorf("said %q", said)
	}
	free()

	f.hosts["emei"].Close()
	_, err = f.other(t, fleet.Options{}).Lock(t.Context(), []string{"huashan"}, "second")
	var few *fleet.NoMajorityError
	if !errors.As(err, &few) || few.Locked != 1 || few.Of != 3 || few.Failed["wudang"] == nil || few.Failed["emei"] == nil {
		t.Fatalf("with one of three control-plane nodes: %v", err)
	}
	for _, name := range []string{"shaolin", "huashan"} { // the locks on these hosts were released
		if text := f.hosts[name].read(t, f.hosts[name].path(fleet.LockPath)); text != "" {
			t.Errorf("%s: the lock's file holds %q", name, text)
		}
	}
}

func TestLockTimeout(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	_, err := f.other(t, fleet.Options{LockTimeout: time.Millisecond}).Lock(t.Context(), []string{"shaolin"}, "second")
	var locked *ssh.LockedError
	if !errors.As(err, &locked) {
		t.Fatalf("after the timeout: %v", err)
	}

	said := make(chan string, 100)
	patient := f.other(t, fleet.Options{LockTimeout: time.Hour, Log: func(text string) { said <- text }})
	ended := make(chan error, 1)
	go func() {
		_, err := patient.Lock(t.Context(), []string{"wudang", "shaolin"}, "second")
		ended <- err
	}()
	var text string
	select {
	case text = <-said:
	case err := <-ended:
		t.Fatalf("did not wait: %v", err)
	}
	if !strings.Contains(text, "Waiting up to 1h0m0s") || !strings.Contains(text, "held by apply by ") {
		t.Errorf("said %q", text)
	}
	select {
	case err := <-ended:
		t.Fatalf("did not wait: %v", err)
	default:
	}
	f.unlock()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestLockTimeoutInterrupted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	ctx, cancel := context.WithCancel(t.Context())
	patient := f.other(t, fleet.Options{LockTimeout: time.Hour, Log: func(string) { cancel() }})
	if _, err := patient.Lock(ctx, []string{"shaolin"}, "second"); !errors.Is(err, context.Canceled) {
		t.Errorf("Lock: %v", err)
	}
}

// kinstall never writes to a host that it could not lock, even if the host becomes reachable in
// time for the plan to read it.
func TestNotLockedIsNotWritten(t *testing.T) {
	t.Parallel()
	needLab(t)
	for _, c := range []struct {
		name, reason string
		break_, fix  func(t *testing.T, h *testHost)
	}{
		{"not reached at first", "known_hosts", func(t *testing.T, h *testHost) {
			if err := os.Rename(h.KnownHosts, h.KnownHosts+".away"); err != nil {
				t.Fatal(err)
			}
		}, func(t *testing.T, h *testHost) {
			if err := os.Rename(h.KnownHosts+".away", h.KnownHosts); err != nil {
				t.Fatal(err)
			}
		}},
		{"no lock there", "No locks available", func(t *testing.T, h *testHost) {
			h.program(t, "flock", "echo \"flock: $4: No locks available\" >&2\nexit 71\n")
		}, func(t *testing.T, h *testHost) {
			if err := os.Remove(filepath.Join(h.bin, "flock")); err != nil {
				t.Fatal(err)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "wudang")
			good, bad := f.directory("shaolin"), f.directory("wudang")
			c.break_(t, f.hosts["wudang"])
			free, err := f.Lock(t.Context(), []string{"shaolin", "wudang"}, "apply")
			if err != nil {
				t.Fatal(err)
			}
			defer free()
			c.fix(t, f.hosts["wudang"])
			h := f.hosts["wudang"]
			for begin := time.Now(); ; time.Sleep(100 * time.Millisecond) { // a connection error is cached for a few seconds
				conn, err := f.DialFrom("wudang")(t.Context(), "tcp", net.JoinHostPort(h.Host, strconv.Itoa(h.Port)))
				if err == nil {
					conn.Close()
					break
				}
				if time.Since(begin) > time.Minute {
					t.Fatal(err)
				}
			}
			p := f.plan()
			observed, err := f.Observe(t.Context(), p)
			if err != nil {
				t.Fatal(err)
			}
			delta := p.Diff(observed)
			if err := delta.Unreachable["wudang"]; err == nil || !strings.Contains(err.Error(), c.reason) {
				t.Errorf("unreachable: %v", err)
			}
			delta.Problems = nil
			if _, err := f.executor().Apply(t.Context(), delta); err != nil {
				t.Errorf("Apply: %v", err)
			}
			if _, err := os.Stat(good); err != nil {
				t.Error(err)
			}
			absent(t, bad)
			// A script that is run directly, outside any step, is refused too.
			if err := f.Machines["wudang"].Script(t.Context(), "write", "mkdir "+bad); err == nil {
				t.Error("a script was run on a host that is not locked")
			}
			absent(t, bad)
		})
	}
}

// Without any lock, nothing is written at all.
func TestNothingIsWrittenWithoutLocks(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	path := f.directory("shaolin")
	delta := f.survey(t)
	f.unlock()
	report, err := f.executor().Apply(t.Context(), delta)
	if !errors.Is(err, fleet.ErrNotLocked) || report.Count(Failed) != 1 {
		t.Errorf("Apply: %v", err)
	}
	absent(t, path)
}

// If kinstall can't lock a majority of the control-plane nodes, the hint includes advice on SSH
// login problems. They are a likely cause, because a first apply is often the first contact with a
// host.
func TestNoMajorityHint(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin")
	f.roles(map[string]string{"shaolin": inventory.RoleMaster})
	if err := os.WriteFile(f.hosts["shaolin"].KnownHosts, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := f.Lock(t.Context(), nil, "apply")
	var key *ssh.HostKeyError
	var few *fleet.NoMajorityError
	if !errors.As(err, &few) || !errors.As(few.Failed["shaolin"], &key) || !strings.Contains(few.Hint(), "shaolin: "+key.Hint()) {
		t.Errorf("%v, hint %q", err, ssh.Hint(err))
	}
}

// If several runs start at the same time, one of them gets all locks.
func TestLockAtTheSameTime(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "wudang", "emei")
	f.roles(map[string]string{"shaolin": inventory.RoleMaster, "wudang": inventory.RoleMaster, "emei": inventory.RoleMaster})
	const runs = 4
	var mu sync.Mutex
	var won, refused int
	var group sync.WaitGroup
	for range runs {
		other := f.other(t, fleet.Options{})
		group.Go(func() {
			_, err := other.Lock(t.Context(), nil, "apply")
			mu.Lock()
			defer mu.Unlock()
			var locked *ssh.LockedError
			switch {
			case err == nil:
				won++
			case errors.As(err, &locked):
				refused++
			default:
				t.Error(err)
			}
		})
	}
	group.Wait()
	if won != 1 || refused != runs-1 {
		t.Errorf("%d runs hold the locks, %d were refused", won, refused)
	}
}
