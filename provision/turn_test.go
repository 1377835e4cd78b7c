package provision

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/internal/rollback"
)

// fakeChecks is a checker whose results the test controls.
type fakeChecks struct {
	mu        sync.Mutex
	asked     []string
	runs      map[resource.Process]string                        // the running processes
	unhealthy error                                              // result of WaitBeforeChange
	works     func(r plan.Rollout, before check.Processes) error // result of WaitAfterChange
	opens     func(g resource.Gate) error                        // result of the method gate
	reads     func(digest string) error                          // result of the method HasRead
}

func (c *fakeChecks) note(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked = append(c.asked, what)
}

func (c *fakeChecks) WaitRenewed(context.Context, []string) error { return nil }

func (c *fakeChecks) Processes(_ context.Context, _ plan.Rollout) (check.Processes, error) {
	return check.Processes{Identity: c.runs}, nil
}

func (c *fakeChecks) WaitBeforeChange(_ context.Context, r plan.Rollout, _ func(string)) error {
	c.note("before " + r.Group)
	return c.unhealthy
}

func (c *fakeChecks) WaitAfterChange(_ context.Context, r plan.Rollout, before check.Processes, _ func(string)) (check.Processes, error) {
	what := "after " + r.Group
	if !before.Any {
		for p, identity := range before.Identity {
			what += " " + p.Name() + "=" + identity
		}
	}
	c.note(what)
	if c.works == nil {
		return check.Processes{Identity: c.runs}, nil
	}
	return check.Processes{Identity: c.runs}, c.works(r, before)
}

func (c *fakeChecks) Gate(_ context.Context, g resource.Gate, _ func(string)) error {
	c.note("gate " + string(g.Kind))
	if c.opens == nil {
		return nil
	}
	return c.opens(g)
}

// turnOf marks item i of the delta as part of a rolling update, and returns the plan for that
// update.
func turnOf(delta *plan.Delta, i int) *plan.Turn {
	item := delta.Items[i]
	delta.Turns = append(delta.Turns, plan.Turn{Step: item.Step.ID(), Group: item.Step.Rollout.Group})
	return &delta.Turns[len(delta.Turns)-1]
}

func TestRollingUpdatesAreSequentialInARunningCluster(t *testing.T) {
	t.Parallel()
	for name, running := range map[string]bool{"first bring-up": false, "running cluster": true} {
		t.Run(name, func(t *testing.T) {
			hosts := []string{"shaolin", "wudang", "emei"}
			f := newFleet(t, fleet.Options{}, hosts...)
			s := fakes(f)
			checks := &fakeChecks{}
			for _, host := range hosts {
				f.add(plan.Step{Host: host, Resource: named(host), Rollout: &plan.Rollout{Group: "apiserver"}})
				if !running { // services that are not running yet must all start concurrently, or this test hangs
					_, release := s.block(host)
					defer release()
				}
			}
			delta := f.everything(t)
			for i := range delta.Items {
				delta.Items[i].Change.Action = resource.Update
				if running {
					turnOf(delta, i)
				}
			}
			if !running {
				go func() {
					for _, began := range s.began {
						<-began
					}
					for _, release := range s.holds() {
						release()
					}
				}()
			}
			e := f.executor()
			e.checks = checks
			if _, err := e.Apply(t.Context(), delta); err != nil {
				t.Fatal(err)
			}
			var want []string
			if running {
				for range hosts {
					want = append(want, "before apiserver", "after apiserver")
				}
			}
			if diff := cmp.Diff(want, checks.asked); diff != "" {
				t.Errorf("checks (-want +got):\n%s", diff)
			}
		})
	}
}

// If the cluster is too unhealthy to tolerate the downtime of one instance of a service, the
// rolling update changes no instance.
func TestRollingUpdateDoesNotChangeAnUnhealthyCluster(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	s := fakes(f)
	first := f.add(plan.Step{Host: "shaolin", Resource: named("a"), Rollout: &plan.Rollout{Group: "etcd"}})
	second := f.add(plan.Step{Host: "wudang", Resource: named("b"), Rollout: &plan.Rollout{Group: "etcd"}})
	delta := f.everything(t)
	for i := range delta.Items {
		delta.Items[i].Change.Action = resource.Restart
		turnOf(delta, i)
	}
	e := f.executor()
	e.checks = &fakeChecks{unhealthy: errors.New("emei is down")}
	report, err := e.Apply(t.Context(), delta)
	if err == nil || !strings.Contains(err.Error(), "not changed") || !strings.Contains(err.Error(), "emei is down") {
		t.Errorf("Apply: %v", err)
	}
	if diff := cmp.Diff(map[plan.StepID]EventKind{first: Failed, second: Skipped}, outcomes(report)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if len(s.begun()) > 0 {
		t.Errorf("touched %v", s.begun())
	}
}

// After an interrupt, a rolling update finishes on the current host and does not continue with the
// next host.
func TestRollingUpdateInterrupted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	s := fakes(f)
	began, release := s.block("a")
	defer release()
	first := f.add(plan.Step{Host: "shaolin", Resource: named("a"), Rollout: &plan.Rollout{Group: "etcd"}})
	second := f.add(plan.Step{Host: "wudang", Resource: named("b"), Rollout: &plan.Rollout{Group: "etcd"}})
	delta := f.everything(t)
	for i := range delta.Items {
		delta.Items[i].Change.Action = resource.Restart
		turnOf(delta, i)
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-began
		cancel()
		release()
	}()
	e := f.executor()
	checks := &fakeChecks{}
	e.checks = checks
	report, err := e.Apply(ctx, delta)
	if !errors.Is(err, ErrInterrupted) {
		t.Errorf("Apply: %v", err)
	}
	if diff := cmp.Diff(map[plan.StepID]EventKind{first: Finished, second: Skipped}, outcomes(report)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"before etcd", "after etcd"}, checks.asked); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// If a service is restarted with unchanged files and then fails, its rollback has no files to
// restore. The error must not mention any file.
func TestRollBackWithoutFiles(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	fakes(f)
	f.add(plan.Step{Host: "shaolin", Resource: named("a"), Rollout: &plan.Rollout{Group: "etcd"}})
	delta := f.everything(t)
	delta.Items[0].Change.Action = resource.Restart
	turnOf(delta, 0)
	e := f.executor()
	e.checks = &fakeChecks{works: func(plan.Rollout, check.Processes) error { return errors.New("no answer") }}
	_, err := e.Apply(t.Context(), delta)
	if want := "no answer; restored the previous state, but the health check still fails: no answer"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Apply: %v", err)
	}
}

// systemctl is a minimal fake systemd. Started units are active, and all actions are logged.
const systemctl = `
run=$HOST/run/units
[ -d "$run" ] || mkdir -p "$run"
verb=
for word in "$@"; do
	case $word in
	show) verb=show; shift; break ;;
	-*) ;;
	*) if [ -z "$verb" ]; then verb=$word; else unit=$word; fi ;;
	esac
done
case $verb in
daemon-reload | reset-failed | status | cat) exit 0 ;;
show)
	first=yes
	for word in "$@"; do
		case $word in *.service) ;; *) continue ;; esac
		if [ $first = no ]; then echo; fi
		first=no
		active=inactive
		if [ -e "$run/$word" ]; then active=active; fi
		printf 'LoadState=loaded\nActiveState=%s\nSubState=running\nUnitFileState=enabled\nNeedDaemonReload=no\nMainPID=1\n' $active
	done ;;
enable) : ;;
disable | stop) rm -f "$run/$unit"; echo "stop $unit" >>"$HOST/journal" ;;
restart | reload | reload-or-restart)
	echo "$verb $unit" >>"$HOST/journal"
	if [ -e "$HOST/broken" ]; then echo "$unit: main process exited" >&2; exit 1; fi
	cat "$HOST/etc/member.env" "$HOST/usr/bin/member" >"$run/$unit" 2>/dev/null || : ;; # what it was started with
esac
`

// The method journal returns the actions on the host's units so far.
func (h *testHost) journal(t *testing.T) []string {
	t.Helper()
	data, err := os.ReadFile(h.path("/journal"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
}

// The method member adds the steps for a unit and its configuration file to a host. The unit is
// changed by rolling updates.
func (f *testFleet) member(t *testing.T, host, content string) (config resource.File, unit plan.StepID) {
	t.Helper()
	config = resource.File{Path: f.hosts[host].path("/etc/member.env"), Content: content, Ownership: byRoot(0o640)}
	written := f.step(host, config)
	return config, f.add(plan.Step{Host: host,
		Resource: resource.Unit{Name: "member.service", Inputs: []resource.Input{config}, NoBlock: true},
		After:    []plan.StepID{written}, Rollout: &plan.Rollout{Group: "etcd"},
	})
}

// A rolling update writes a unit's configuration file. If the unit then fails its health check, the
// previous file is restored and the host's state file does not record the change.
func TestFailedUpdateRollsBackAUnitsFiles(t *testing.T) {
	t.Parallel()
	hosts := []string{"shaolin", "wudang"}
	f := newFleet(t, fleet.Options{}, hosts...)
	for _, host := range hosts {
		f.hosts[host].program(t, "systemctl", systemctl)
		f.member(t, host, "good\n")
	}
	e := f.executor()
	e.checks = &fakeChecks{}
	if _, err := e.Apply(t.Context(), f.survey(t)); err != nil {
		t.Fatal(err)
	}
	good := map[string]fact.State{}
	for _, host := range hosts {
		good[host] = f.hosts[host].stateFile(t)
	}

	f.reconnect(t, fleet.Options{})
	f.steps = nil
	units := map[string]plan.StepID{}
	for _, host := range hosts {
		_, units[host] = f.member(t, host, "bad\n")
	}
	delta := f.survey(t)
	if len(delta.Turns) != 2 {
		t.Fatalf("turns: %+v", delta.Turns)
	}
	e = f.executor()
	holds := func(content string) (hosts int) {
		for _, h := range f.hosts {
			if h.read(t, h.path("/etc/member.env")) == content {
				hosts++
			}
		}
		return hosts
	}
	e.checks = &fakeChecks{works: func(plan.Rollout, check.Processes) error {
		switch holds("bad\n") {
		case 0:
			return nil
		case 1:
			return errors.New("bad flag")
		}
		t.Error("the file has reached a member before its rolling update")
		return nil
	}}
	report, err := e.Apply(t.Context(), delta)
	if err == nil {
		t.Fatal("a member that does not work is no success")
	}
	var back *RolledBackError
	if !errors.As(err, &back) || !strings.Contains(err.Error(), "bad flag; the change was rolled back, and the previous version is healthy") {
		t.Errorf("Apply: %v", err)
	}
	failed, skipped := "", ""
	for host, id := range units {
		switch outcomes(report)[id] {
		case Failed:
			failed = host
		case Skipped:
			skipped = host
		}
	}
	if failed == "" || skipped == "" {
		t.Fatalf("outcomes: %v", outcomes(report))
	}
	if kind := outcomes(report)[plan.NewStepID(failed, resource.File{Path: f.hosts[failed].path("/etc/member.env")}.ID())]; kind != RolledBack {
		t.Errorf("the restored file counts as %s", kind)
	}
	for _, host := range hosts {
		h := f.hosts[host]
		file := h.path("/etc/member.env")
		if got := h.read(t, file); got != "good\n" {
			t.Errorf("%s: the file holds %q", host, got)
		}
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o640 {
			t.Errorf("%s: mode %v, %v", host, info.Mode(), err)
		}
		if diff := cmp.Diff(good[host], h.stateFile(t)); diff != "" {
			t.Errorf("%s: the state is not as before (-want +got):\n%s", host, diff)
		}
		if left := h.leftovers(t); len(left) > 0 {
			t.Errorf("%s: left behind %v", host, left)
		}
	}
	if info, err := os.Stat(f.hosts[failed].path(rollback.BackupPath)); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("%s: backups: %v, %v", failed, info, err)
	}
	// Expect three actions on the failed host: the first start, a restart with the new file, and a
	// restart with the old file. Expect only the first start on the other host.
	if n := len(f.hosts[failed].journal(t)); n != 3 {
		t.Errorf("%s: %v", failed, f.hosts[failed].journal(t))
	}
	if n := len(f.hosts[skipped].journal(t)); n != 1 {
		t.Errorf("%s: %v", skipped, f.hosts[skipped].journal(t))
	}
	var why string
	for _, r := range report.Results {
		if r.Kind == Skipped && r.Err != nil {
			why = r.Err.Error()
		}
	}
	if !strings.Contains(why, "an earlier change to etcd's members failed") {
		t.Errorf("the reason for skipping the other member: %q", why)
	}

	// The next plan must attribute the remaining difference to the changed inventory, and not to a
	// manual change on the host (drift).
	f.reconnect(t, fleet.Options{})
	for _, item := range f.survey(t).Items {
		for _, reason := range item.Change.Reasons {
			if reason.Cause == resource.Drift {
				t.Errorf("%s: %+v", item.Step.ID(), reason)
			}
		}
	}
}

// A run may be killed after it changes a service and before the service's health check. The state
// file then does not record the change. The next run checks the service, and rolls it back if it is
// unhealthy.
func TestRollBackAcrossRuns(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "systemctl", systemctl)
	f.member(t, "shaolin", "good\n")
	e := f.executor()
	e.checks = &fakeChecks{}
	if _, err := e.Apply(t.Context(), f.survey(t)); err != nil {
		t.Fatal(err)
	}
	good := h.stateFile(t)
	file := h.path("/etc/member.env")
	for i, c := range []struct {
		content string
		crash   bool // the run dies after the member is changed
		want    string
	}{
		{"bad 1\n", true, "bad 1\n"},
		{"bad 1\n", false, "good\n"},
		{"bad 2\n", true, "bad 2\n"},
		{"bad 3\n", true, "bad 3\n"},
		{"bad 4\n", false, "good\n"},
	} {
		f.reconnect(t, fleet.Options{})
		f.steps = nil
		f.member(t, "shaolin", c.content)
		delta := f.survey(t)
		e := f.executor()
		ctx, cancel := context.WithCancel(t.Context())
		crashed := make(chan struct{})
		e.checks = &fakeChecks{works: func(plan.Rollout, check.Processes) error {
			if c.crash {
				close(crashed)
				<-ctx.Done() // simulates the death of kinstall
				runtime.Goexit()
			}
			if h.read(t, file) != "good\n" {
				return errors.New("bad flag")
			}
			return nil
		}}
		ended := make(chan error, 1)
		go func() {
			_, err := e.Apply(ctx, delta)
			ended <- err
		}()
		if c.crash {
			<-crashed
		} else if err := <-ended; err == nil || !strings.Contains(err.Error(), "the previous version is healthy") {
			t.Errorf("%d: Apply: %v", i, err)
		}
		cancel()
		if got := h.read(t, file); got != c.want {
			t.Errorf("%d: the file holds %q, not %q", i, got, c.want)
		}
		if diff := cmp.Diff(good, h.stateFile(t)); diff != "" {
			t.Errorf("%d: recorded without having been seen (-want +got):\n%s", i, diff)
		}
	}
	f.reconnect(t, fleet.Options{})
	f.steps = nil
	f.member(t, "shaolin", "good\n")
	if found := changes(f.survey(t)); len(found) > 0 {
		t.Errorf("the good configuration changes %v", found)
	}
}

func TestFailedUpdateRollsBackAManifest(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		recover bool
		want    string
	}{
		{"and heals", true, "the change was rolled back, and the previous version is healthy"},
		{"and still fails", false, "kube-apiserver.yaml, but the health check still fails: no answer"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "shaolin")
			h := f.hosts["shaolin"]
			manifest := plan.ManifestDirectory + "/kube-apiserver.yaml"
			if err := os.WriteFile(h.path(manifest), []byte("good\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			f.add(plan.Step{Host: "shaolin", Resource: resource.StaticPod{Name: "kube-apiserver", Path: manifest, Manifest: "bad " + resource.Placeholder + "\n"}, Rollout: &plan.Rollout{Group: "apiserver"}})
			delta := f.everything(t)
			found := resource.SHA256([]byte("good\n"))
			delta.Items[0].Change = &resource.Change{Action: resource.Update, Evidence: found}
			turnOf(delta, 0).Kept = []plan.KeptFile{{Step: delta.Items[0].Step.ID(), Path: manifest, Found: found}}
			e := f.executor()
			checks := &fakeChecks{
				runs: map[resource.Process]string{{Host: "shaolin", Pod: "kube-apiserver"}: "uid 1"},
				works: func(plan.Rollout, check.Processes) error {
					if h.read(t, h.path(manifest)) == "good\n" && c.recover {
						return nil
					}
					return errors.New("no answer")
				},
			}
			e.checks = checks
			_, err := e.Apply(t.Context(), delta)
			if err == nil || !strings.Contains(err.Error(), "no answer") || !strings.Contains(err.Error(), c.want) {
				t.Errorf("Apply: %v", err)
			}
			if got := h.read(t, h.path(manifest)); got != "good\n" {
				t.Errorf("the manifest holds %q", got)
			}
			// The health checks after the change and after the rollback must both wait for a new
			// process.
			want := []string{"before apiserver", "after apiserver kube-apiserver=uid 1", "after apiserver kube-apiserver=uid 1"}
			if diff := cmp.Diff(want, checks.asked); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// If someone else has changed a file since the plan, a rolling update does not overwrite the file,
// and no rollback replaces it.
func TestRollingUpdateKeepsAFileChangedSincePlan(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	manifest := plan.ManifestDirectory + "/kube-apiserver.yaml"
	if err := os.WriteFile(h.path(manifest), []byte("of somebody else\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.add(plan.Step{Host: "shaolin", Resource: resource.StaticPod{Path: manifest, Manifest: "new\n"}, Rollout: &plan.Rollout{Group: "apiserver"}})
	delta := f.everything(t)
	found := resource.SHA256([]byte("good\n"))
	delta.Items[0].Change = &resource.Change{Action: resource.Update, Evidence: found}
	turnOf(delta, 0).Kept = []plan.KeptFile{{Step: delta.Items[0].Step.ID(), Path: manifest, Found: found}}
	e := f.executor()
	checks := &fakeChecks{}
	e.checks = checks
	if _, err := e.Apply(t.Context(), delta); !errors.Is(err, fleet.ErrStale) || strings.Contains(err.Error(), "restored ") {
		t.Errorf("Apply: %v", err)
	}
	if got := h.read(t, h.path(manifest)); got != "of somebody else\n" {
		t.Errorf("the manifest holds %q", got)
	}
	if diff := cmp.Diff([]string{"before apiserver"}, checks.asked); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// A server is removed from the load balancer during its rolling update. It is added back
// afterwards, whether the update succeeds or fails.
func TestRollingUpdateDrainsTheBalancers(t *testing.T) {
	t.Parallel()
	for name, works := range map[string]error{"it works": nil, "it does not": errors.New("no answer")} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "shaolin", "emei")
			balancer, h := f.hosts["emei"], f.hosts["shaolin"]
			balancer.program(t, "systemctl", systemctl)
			with := resource.File{Path: balancer.path("/etc/upstreams"), Content: "shaolin\nwudang\n", Ownership: byRoot(0o640)}
			if err := os.WriteFile(with.Path, []byte(with.Content), 0o640); err != nil {
				t.Fatal(err)
			}
			manifest := plan.ManifestDirectory + "/kube-apiserver.yaml"
			if err := os.WriteFile(h.path(manifest), []byte("good\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			f.add(plan.Step{Host: "shaolin", Resource: resource.StaticPod{Name: "kube-apiserver", Path: manifest, Manifest: "new\n"}, Rollout: &plan.Rollout{
				Group: "apiserver", Drains: []plan.Drain{{Host: "emei", Unit: "balancer.service", File: with, Without: []byte("wudang\n")}},
			}})
			delta := f.everything(t)
			found := resource.SHA256([]byte("good\n"))
			delta.Items[0].Change = &resource.Change{Action: resource.Update, Evidence: found}
			turnOf(delta, 0).Kept = []plan.KeptFile{{Step: delta.Items[0].Step.ID(), Path: manifest, Found: found}}
			e := f.executor()
			var during []string
			e.checks = &fakeChecks{works: func(plan.Rollout, check.Processes) error {
				during = append(during, balancer.read(t, with.Path))
				if h.read(t, h.path(manifest)) == "good\n" {
					return nil
				}
				return works
			}}
			if _, err := e.Apply(t.Context(), delta); !errors.Is(err, works) {
				t.Errorf("Apply: %v", err)
			}
			want := []string{"wudang\n"}
			if works != nil { // the load balancer is inspected a second time, in the health check after the rollback
				want = append(want, "wudang\n")
			}
			if diff := cmp.Diff(want, during); diff != "" {
				t.Errorf("the balancer while it is looked at (-want +got):\n%s", diff)
			}
			if got := balancer.read(t, with.Path); got != with.Content {
				t.Errorf("the balancer afterwards: %q", got)
			}
			if diff := cmp.Diff([]string{"reload balancer.service", "reload balancer.service"}, balancer.journal(t)); diff != "" {
				t.Errorf("reloads (-want +got):\n%s", diff)
			}
		})
	}
}

// A unit that is only enabled keeps running, so no new process is expected.
func TestKeepsProcess(t *testing.T) {
	unit, pod := resource.Unit{Name: "kubelet.service"}, resource.StaticPod{Name: "kube-apiserver"}
	for _, c := range []struct {
		action resource.Action
		of     resource.Resource
		want   bool
	}{
		{resource.Restart, unit, false},
		{resource.Create, unit, false},
		{resource.Reload, unit, true},
		{resource.Update, unit, true},
		{resource.Update, pod, false},
	} {
		if got := keepsProcess(plan.Item{Step: &plan.Step{Resource: c.of}, Change: &resource.Change{Action: c.action}}); got != c.want {
			t.Errorf("%s of %T: %v", c.action, c.of, got)
		}
	}
}

// A host's backup of a file may be older than the last version that passed a health check. If the
// current file is that last good version, a rollback must keep it and ignore the backup.
func TestRollbackKeepsTheLastGoodFile(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	file := h.path("/etc/member.env")
	m, err := f.Connect(t.Context(), "shaolin")
	if err != nil {
		t.Fatal(err)
	}
	write := func(content string) plan.KeptFile {
		t.Helper()
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
		sum := resource.SHA256([]byte(content))
		return plan.KeptFile{Step: "shaolin/file:/etc/member.env", Path: file, Found: sum, Served: sum}
	}
	if err := rollback.Backup(t.Context(), m, []plan.KeptFile{write("one\n")}); err != nil {
		t.Fatal(err)
	}
	two := write("two\n")
	if err := rollback.Restore(t.Context(), m, []plan.KeptFile{two}, "", ""); err != nil {
		t.Error(err)
	}
	if got := h.read(t, file); got != "two\n" {
		t.Errorf("it holds %q", got)
	}
	write("three\n") // this content is neither the last good version nor the backup
	if err := rollback.Restore(t.Context(), m, []plan.KeptFile{two}, "", ""); err == nil || !strings.Contains(err.Error(), "is not a backup of the replaced file") {
		t.Errorf("another file: %v", err)
	}
}

// If a rolling update fails to write one of a service's files, the files that it has already
// written are restored. The service is not restarted.
func TestRollBackOfAnUnstartedMember(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "systemctl", systemctl)
	member := func(content string) {
		f.steps = nil
		first := resource.File{Path: h.path("/etc/member.env"), Content: content, Ownership: byRoot(0o640)}
		second := resource.File{Path: h.path("/etc/other.env"), Content: content, Ownership: byRoot(0o640)}
		after := []plan.StepID{f.step("shaolin", first), f.step("shaolin", second)}
		f.add(plan.Step{Host: "shaolin", After: after, Rollout: &plan.Rollout{Group: "etcd"},
			Resource: resource.Unit{Name: "member.service", Inputs: []resource.Input{first, second}, NoBlock: true}})
	}
	member("good\n")
	e := f.executor()
	e.checks = &fakeChecks{}
	if _, err := e.Apply(t.Context(), f.survey(t)); err != nil {
		t.Fatal(err)
	}
	f.reconnect(t, fleet.Options{})
	member("new\n")
	delta := f.survey(t)
	for i := range delta.Items { // the second file can't be written
		if file, ok := delta.Items[i].Step.Resource.(resource.File); ok && strings.HasSuffix(file.Path, "other.env") {
			file.Owner = "nobody-of-this-name"
			delta.Items[i].Step.Resource = file
		}
	}
	e = f.executor()
	checks := &fakeChecks{runs: map[resource.Process]string{{Host: "shaolin", Unit: "member.service"}: "1"}}
	e.checks = checks
	_, err := e.Apply(t.Context(), delta)
	var back *RolledBackError
	if !errors.As(err, &back) {
		t.Errorf("Apply: %v", err)
	}
	if got := h.read(t, h.path("/etc/member.env")); got != "good\n" {
		t.Errorf("the file holds %q", got)
	}
	if done := h.journal(t); len(done) != 1 {
		t.Errorf("the unit was restarted: %v", done)
	}
	// The service keeps running, so the health check must not wait for a new process.
	if diff := cmp.Diff([]string{"before etcd", "after etcd"}, checks.asked); diff != "" {
		t.Errorf("checks (-want +got):\n%s", diff)
	}
}
