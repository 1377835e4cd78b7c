package provision

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

const testBootID = "/proc/sys/kernel/random/boot_id"

// rebootable gives the hosts a systemctl that simulates a reboot: it appends a "+" to the boot ID,
// deletes the lock and ends its holder. A host refuses to reboot while the file "inhibited" exists,
// and has not finished booting while the file "booting" exists.
func (f *testFleet) rebootable(t *testing.T) {
	t.Helper()
	for _, h := range f.hosts {
		h.create(t, testBootID, "boot")
		h.program(t, "ctr", "")
		h.program(t, "systemctl", `case $1 in
start | stop) echo "$1 $3" >>"$HOST/units" ;;
list-jobs) if [ -e "$HOST/booting" ]; then echo "1 kinstall-repair.service start waiting"; fi ;;
reboot)
	if [ -e "$HOST/inhibited" ]; then echo "Operation inhibited" >&2; exit 1; fi
	printf + >>"$HOST`+testBootID+`"
	read -r holder <"$HOST/run/kinstall.lock.writers"
	rm -rf "$HOST"/run/kinstall.lock*
	kill "$holder" $(cat "/proc/$holder/task/$holder/children") || true
	;;
esac`)
	}
}

func (h *testHost) create(t *testing.T, path, content string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(h.path(path)), 0o755), os.WriteFile(h.path(path), []byte(content), 0o644)); err != nil {
		t.Fatal(err)
	}
}

func (h *testHost) reboots(t *testing.T) int {
	t.Helper()
	return strings.Count(h.read(t, h.path(testBootID)), "+")
}

// A run that is killed before any of its writes is completed by the next run, which has no memory
// of it. Each host reboots exactly once, and reboots again in the run after that.
func TestRebootResumes(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	f.rebootable(t)
	var left atomic.Int64 // the number of writes until the run is killed
	left.Store(1000)
	for name, h := range f.hosts {
		f.directory(name)
		h.answer = func(script string, _, _ io.Writer) (int, bool) {
			return 90, strings.Contains(script, "kinstall_token=") && left.Add(-1) < 0
		}
	}
	f.mustApply(t, f.survey(t))
	now := time.Now()
	f.goal = func(p *plan.Plan) *plan.Plan {
		now = now.Add(time.Hour)
		return p.Reboot(plan.RebootOptions{Timeout: time.Minute, Now: now})
	}
	run := func(writes int) error {
		left.Store(int64(writes))
		f.reconnect(t, fleet.Options{})
		e := f.executor()
		e.checks = &fakeChecks{}
		_, err := e.Apply(t.Context(), f.survey(t))
		return err
	}
	for writes := 0; ; writes++ {
		killed := run(writes) != nil
		if killed {
			if err := run(1000); err != nil {
				t.Fatalf("after %d writes: %v", writes, err)
			}
		}
		for name, h := range f.hosts {
			if n := h.reboots(t) - writes; n != 1 {
				t.Fatalf("after %d writes: %s rebooted %d times", writes, name, n)
			}
		}
		if !killed {
			if writes < 8 {
				t.Errorf("a run has only %d writes", writes)
			}
			return
		}
	}
}

func TestRebootOfNodes(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	const before, cordon, drain, after, pod, uncordon = "before ", "cordon shaolin for a turn", "drain shaolin", "after ", "gate new-pod", "uncordon shaolin from a turn"
	for _, c := range []struct {
		name      string
		prepare   func(*testing.T, *testHost, *fakeChecks, *fakeNodes)
		want      []string
		reboots   int
		units     string
		stage     fact.RebootStage
		fails     string
		timeLimit time.Duration
		patches   bool // the load balancer on the holder of the VIP
	}{
		{name: "healthy", want: []string{before, cordon, drain, before, after, pod, uncordon}, reboots: 1, units: "stop kubelet.service\n", stage: fact.RebootDone},
		{name: "another host is unhealthy", prepare: func(_ *testing.T, _ *testHost, c *fakeChecks, _ *fakeNodes) { c.unhealthy = broken },
			want: []string{before}, stage: fact.RebootPending, fails: "another host is unhealthy: broken"},
		{name: "another host fails during the drain", patches: true, prepare: func(_ *testing.T, _ *testHost, c *fakeChecks, n *fakeNodes) {
			n.drains = func(context.Context, string) error { c.unhealthy = broken; return nil }
		}, want: []string{before, cordon, drain, before, uncordon}, stage: fact.RebootPending, fails: "another host is unhealthy: broken"},
		{name: "the drain fails", prepare: func(_ *testing.T, _ *testHost, _ *fakeChecks, n *fakeNodes) {
			n.drains = func(context.Context, string) error { return broken }
		}, want: []string{before, cordon, drain, uncordon}, stage: fact.RebootPending, fails: "broken"},
		{name: "systemd refuses", prepare: func(t *testing.T, h *testHost, _ *fakeChecks, _ *fakeNodes) { h.create(t, "/inhibited", "") },
			want: []string{before, cordon, drain, before, uncordon}, units: "stop kubelet.service\nstart kubelet.service\n", stage: fact.RebootBegun, fails: "Operation inhibited"},
		{name: "it does not come back", prepare: func(t *testing.T, h *testHost, _ *fakeChecks, _ *fakeNodes) { h.create(t, "/booting", "") }, timeLimit: time.Second,
			want: []string{before, cordon, drain, before}, reboots: 1, units: "stop kubelet.service\n", stage: fact.RebootBegun, fails: "shaolin did not come back within 1s"},
		{name: "no pod starts", prepare: func(_ *testing.T, _ *testHost, c *fakeChecks, _ *fakeNodes) {
			c.opens = func(resource.Gate) error { return broken }
		}, want: []string{before, cordon, drain, before, after, pod}, reboots: 1, units: "stop kubelet.service\n", stage: fact.RebootBegun, fails: "broken"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
			f.rebootable(t)
			h, checks := f.hosts["shaolin"], &fakeChecks{}
			nodes := &fakeNodes{checks: checks}
			h.create(t, "/units", "")
			if c.prepare != nil {
				c.prepare(t, h, checks, nodes)
			}
			r := resource.Reboot{BootID: "boot", Timeout: time.Minute, Runtime: "containerd.service", Pods: &resource.Gate{Check: resource.Check{Kind: resource.CheckNewPod}}}
			if c.timeLimit > 0 {
				r.Timeout = c.timeLimit
			}
			if c.patches {
				r.Upgrade, r.VIP = true, netip.MustParseAddr("192.0.2.40")
			}
			first := f.add(plan.Step{Host: "shaolin", Resource: r, Rollout: &plan.Rollout{Evacuate: "shaolin"}})
			f.add(plan.Step{Host: "wudang", Resource: resource.Reboot{BootID: "boot", Timeout: time.Minute}, Rollout: &plan.Rollout{Group: "next"}, After: []plan.StepID{first}})
			e := f.executor()
			e.checks, e.nodes = checks, nodes
			_, err := e.Apply(t.Context(), f.everything(t))
			want, next := c.want, 0
			if c.fails == "" {
				want, next = append(want, "before next", "before next", "after next"), 1
			}
			if (err == nil) != (c.fails == "") || !strings.Contains(fmt.Sprint(err), c.fails) {
				t.Errorf("error %v, want %q", err, c.fails)
			}
			if diff := cmp.Diff(want, checks.asked); diff != "" {
				t.Errorf("calls (-want +got):\n%s", diff)
			}
			if h.reboots(t) != c.reboots || f.hosts["wudang"].reboots(t) != next {
				t.Errorf("the hosts rebooted %d and %d times", h.reboots(t), f.hosts["wudang"].reboots(t))
			}
			if units, record := h.read(t, h.path("/units")), h.read(t, h.path(fact.RebootPath)); units != c.units || !strings.HasPrefix(record, string(c.stage)) {
				t.Errorf("units %q, record %q", units, record)
			}
		})
	}
}

// A reboot deletes the lock of the host that every run locks first. Another run must still not
// change the cluster together with this run.
func TestRebootKeepsFencing(t *testing.T) {
	t.Parallel()
	for _, hosts := range [][]string{{"shaolin", "wudang", "emei"}, {"shaolin"}} {
		f := newUnlockedFleet(t, fleet.Options{}, hosts...)
		for i := range f.inventory.Hosts {
			f.inventory.Hosts[i].Roles = []string{inventory.RoleEtcd}
		}
		f.reconnect(t, fleet.Options{})
		f.rebootable(t)
		h, m := f.hosts["shaolin"], f.Machines["shaolin"]
		h.create(t, "/booting", "")
		var second error
		err := m.Reboot(t.Context(), fleet.Reboot{BootID: "boot", Timeout: time.Minute}, func(string) {
			var release func()
			release, second = f.other(t, fleet.Options{}).Lock(t.Context(), nil, "second")
			release()
			if err := os.Remove(h.path("/booting")); err != nil {
				t.Error(err)
			}
		})
		write := m.Script(t.Context(), "write", "true\n")
		if len(hosts) == 1 { // no lock was left to keep the second run out, so the first run must stop
			if second != nil || !errors.As(err, new(*fleet.LockLostError)) || !errors.As(write, new(*fleet.LockLostError)) {
				t.Errorf("one host: the second run got %v, the reboot %v, a write %v", second, err, write)
			}
			continue
		}
		if !errors.As(second, new(*ssh.LockedError)) || err != nil || write != nil {
			t.Errorf("the second run got %v, the reboot %v, a write %v", second, err, write)
		}
		var locked *ssh.LockedError
		if _, err := f.other(t, fleet.Options{}).Lock(t.Context(), nil, "third"); !errors.As(err, &locked) || locked.Host != "shaolin" {
			t.Errorf("the rebooted host is not locked: %v", err)
		}
		// The script of a reboot may be sent again after the reboot.
		if err := m.Reboot(t.Context(), fleet.Reboot{BootID: "boot", Timeout: time.Millisecond}, func(string) {}); err == nil || h.reboots(t) != 1 {
			t.Errorf("a repeated script: %v, %d reboots", err, h.reboots(t))
		}
	}
}

func TestRebootQuery(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "uname", `if [ "$*" = -r ]; then echo 6.1.0-9-amd64; else echo shaolin 6.1.0-9-amd64 x86_64; fi`)
	restarting := func(script string) func() { return func() { h.program(t, "needs-restarting", script) } }
	file := func(path, content string) func() { return func() { h.create(t, path, content) } }
	record := fact.RebootRecord{Stage: fact.RebootBegun, Run: time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC), BootID: "boot"}
	process := func(pid, root, mapped string) func() {
		return func() {
			h.create(t, "/processes/"+pid+"/maps", "7f00-7f01 r-xp 00026000 fe:00 1234       "+mapped+"\n")
			h.create(t, "/processes/"+pid+"/comm", "sshd\n")
			if err := os.Symlink(root, h.path("/processes/"+pid+"/root")); err != nil {
				t.Fatal(err)
			}
		}
	}
	const kernel = "kernel 6.1.0-10-amd64 is installed, and 6.1.0-9-amd64 is running"
	const login = "0::/user.slice/user-1000.slice/session-7.scope\n"
	for i, c := range []struct {
		change func()
		want   fact.Reboot
	}{
		{restarting("exit 0"), fact.Reboot{}}, // the host has no /boot
		{restarting("echo no database; exit 1"), fact.Reboot{Unknown: "needs-restarting -r failed: no database"}},
		{restarting("echo Reboot is required to fully utilize these updates.; exit 1"), fact.Reboot{Required: "needs-restarting -r reports updated core packages"}},
		{restarting("exit 0"), fact.Reboot{}},
		{file("/boot/vmlinuz-6.1.0-9-amd64", ""), fact.Reboot{}},
		{file("/boot/vmlinuz-0-rescue-1234", ""), fact.Reboot{}},
		{process("1", "/", "/usr/lib/libssl.so.3"), fact.Reboot{}},
		{process("2", t.TempDir(), "/usr/lib/libssl.so.3 (deleted)"), fact.Reboot{}},
		{process("3", "/", "/usr/local/bin/containerd-shim-runc-v2 (deleted)"), fact.Reboot{}},
		{file("/processes/self/cgroup", login), fact.Reboot{}},
		{file("/processes/5/cgroup", login), fact.Reboot{}},
		{process("5", "/", "/usr/sbin/sshd (deleted)"), fact.Reboot{}},
		{process("4", "/", "/usr/lib/libssl.so.3 (deleted)"), fact.Reboot{Required: "sshd uses the replaced /usr/lib/libssl.so.3"}},
		{process("0", "/", "/usr/share/app/bin/app (deleted)"), fact.Reboot{Required: "sshd uses the replaced /usr/share/app/bin/app"}},
		{file("/boot/vmlinuz-6.1.0-10-amd64", ""), fact.Reboot{Required: kernel}},
		{file(fact.RebootPath, "garbage\n"), fact.Reboot{Required: kernel}},
		{file(fact.RebootPath, string(record.Format())), fact.Reboot{Required: kernel, Record: record}},
		{file("/run/reboot-required", ""), fact.Reboot{Required: h.path("/run/reboot-required") + " exists", Record: record}},
	} {
		c.change()
		q := fact.RebootQuery()
		q.Args[1], q.Args[2], q.Args[3] = h.path(q.Args[1]), h.path(q.Args[2]), h.path("/processes")
		facts, _, err := f.Machines["shaolin"].Ask(t.Context(), []fact.Query{q})
		if err != nil {
			t.Fatal(err)
		}
		got, err := facts.Reboot()
		if diff := cmp.Diff(c.want, got); err != nil || diff != "" {
			t.Errorf("case %d: %v (-want +got):\n%s", i, err, diff)
		}
	}
}
