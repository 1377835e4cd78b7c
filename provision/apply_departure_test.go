package provision

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/confirm"
	"github.com/kinstall/kinstall/provision/fleet"
)

// appliedFleet returns two hosts on which a file and a unit have already been applied. The first
// host acts as the control-plane node, so its state file also has the cluster-wide records.
func appliedFleet(t *testing.T) *testFleet {
	t.Helper()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "huashan")
	f.inventory.Hosts[0].Roles = []string{inventory.RoleEtcd}
	f.inventory.SSH = f.inventory.Hosts[1].SSH
	f.inventory.SSH.KnownHosts = "" // without known_hosts, kinstall must use the host key from the state file
	f.reconnect(t, fleet.Options{})
	for name, h := range f.hosts {
		h.program(t, "systemctl", systemctl)
		f.step(plan.Cluster, resource.Host{Name: name})
		f.member(t, name, "x\n")
	}
	e := f.executor()
	e.checks = &fakeChecks{}
	if _, err := e.Apply(t.Context(), f.survey(t)); err != nil {
		t.Fatal(err)
	}
	return f
}

// The method leave removes a host from the inventory and starts a new run.
func (f *testFleet) leave(t *testing.T, name string) {
	t.Helper()
	f.inventory.Hosts = f.inventory.Hosts[:1]
	var steps []plan.Step
	for _, s := range f.steps {
		if s.Host != name && s.Resource.ID() != (resource.Host{Name: name}).ID() {
			steps = append(steps, s)
		}
	}
	f.steps = steps
	f.reconnect(t, fleet.Options{})
}

// kinstall cleans up a host that was removed from the inventory, connecting to the address in the
// control-plane node's state file. It stops the host's services and deletes its files. Only then
// does it delete the host from that state file.
func TestHostRemoval(t *testing.T) {
	f := appliedFleet(t)
	h := f.hosts["huashan"]
	file := h.path("/etc/member.env")
	record := f.hosts["shaolin"].stateFile(t).Resources["host:huashan"].Host
	if record == nil || record.Address != h.Host || record.Port != h.Port || record.User != "root" || !strings.HasPrefix(record.HostKey, "SHA256:") {
		t.Fatalf("remembered: %+v", record)
	}
	f.leave(t, "huashan")
	delta := f.survey(t)
	want := map[plan.StepID]resource.Action{
		plan.NewStepID("huashan", "unit:member.service"):        resource.Delete,
		plan.NewStepID("huashan", resource.NewID("file", file)): resource.Delete,
		plan.NewStepID(plan.Cluster, "host:huashan"):            resource.Delete,
	}
	if diff := cmp.Diff(want, changes(delta)); diff != "" {
		t.Errorf("changes (-want +got):\n%s", diff)
	}
	e := f.executor()
	e.checks = &fakeChecks{}
	if _, err := e.Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(file); !os.IsNotExist(err) {
		t.Errorf("the file is still there: %v", err)
	}
	if journal := h.journal(t); journal[len(journal)-1] != "stop member.service" {
		t.Errorf("%v", journal)
	}
	if left := h.stateFile(t).Resources; len(left) > 0 {
		t.Errorf("the host still remembers %v", left)
	}
	if f.hosts["shaolin"].stateFile(t).Resources["host:huashan"] != nil {
		t.Error("the host is still remembered")
	}
	f.reconnect(t, fleet.Options{})
	if delta := f.survey(t); len(changes(delta)) > 0 || len(delta.Leaving) > 0 {
		t.Errorf("once more: %v, %v", changes(delta), delta.Leaving)
	}
}

// A crashed run may leave an automatic rollback pending on a host. kinstall cancels that rollback
// before it removes the host. Otherwise the rollback could run during the removal and leave files
// behind.
func TestHostRemovalAfterACrashedRun(t *testing.T) {
	f := appliedFleet(t)
	h := f.hosts["huashan"]
	h.revertible(t)
	m, err := f.Connect(t.Context(), "huashan")
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Script(t.Context(), "begin", confirm.Session{Token: "dead", Run: "dead", Timeout: time.Minute}.Begin(confirm.Touched{})); err != nil {
		t.Fatal(err)
	}
	f.leave(t, "huashan")
	f.survey(t)
	if diff := cmp.Diff([]string{"confirmed"}, h.sessions(t)); diff != "" {
		t.Errorf("sessions (-want +got):\n%s", diff)
	}
}

// If a host can't be removed, plan and apply report why and change nothing.
func TestHostRemovalIsBlocked(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(t *testing.T, f *testFleet)
		want string
	}{
		"it is off": {func(_ *testing.T, f *testFleet) { f.hosts["huashan"].Close() }, "can't be reached"},
		"another machine is there": {func(t *testing.T, f *testFleet) {
			f.remember(t, func(r *fact.HostRecord) { r.HostKey = "SHA256:" + strings.Repeat("A", 43) })
		}, "SHA256:"},
	} {
		t.Run(name, func(t *testing.T) {
			f := appliedFleet(t)
			file := f.hosts["huashan"].path("/etc/member.env")
			c.edit(t, f)
			f.leave(t, "huashan")
			p := f.plan()
			observed, err := f.Observe(t.Context(), p)
			if err != nil {
				t.Fatal(err)
			}
			delta := p.Diff(observed)
			said := ""
			for _, problem := range delta.Problems {
				if problem.Host == "huashan" {
					said += problem.Summary + "\n" + problem.Hint
				}
			}
			if !strings.Contains(said, c.want) || !strings.Contains(said, "-forget huashan") {
				t.Errorf("problems: %s", said)
			}
			// Declare the host permanently gone, so that kinstall forgets it without connecting to
			// it.
			p = p.Forget([]string{"huashan"})
			if observed, err = f.Observe(t.Context(), p); err != nil {
				t.Fatal(err)
			}
			delta = p.Diff(observed)
			delta.Problems = nil
			e := f.executor()
			e.checks = &fakeChecks{}
			if _, err := e.Apply(t.Context(), delta); err != nil {
				t.Fatal(err)
			}
			if f.hosts["shaolin"].stateFile(t).Resources["host:huashan"] != nil {
				t.Error("the host is still remembered")
			}
			if _, err := os.Stat(file); err != nil {
				t.Errorf("something was done on a host that was to be left alone: %v", err)
			}
		})
	}
}

// The method remember edits the entry for the host "huashan" in the control-plane node's state
// file.
func (f *testFleet) remember(t *testing.T, edit func(*fact.HostRecord)) {
	t.Helper()
	h := f.hosts["shaolin"]
	state := h.stateFile(t)
	edit(state.Resources["host:huashan"].Host)
	h.file(t, fact.StatePath, string(state.Format()))
}

// When a host is added to a running cluster, the control-plane nodes record it before any step
// changes it. An interrupted run therefore never leaves a changed host that kinstall does not know
// about.
func TestHostListIsRecordedFirst(t *testing.T) {
	t.Parallel()
	f := appliedFleet(t)
	next := newHost(t)
	next.program(t, "systemctl", systemctl)
	f.hosts["hengshan"] = next
	added := f.inventory.Hosts[1]
	added.Name, added.SSH.Port, added.SSH.KnownHosts, added.SSH.KeyFiles = "hengshan", next.Port, next.KnownHosts, []string{next.ClientKey}
	f.inventory.Hosts = append(f.inventory.Hosts, added)
	f.reconnect(t, fleet.Options{})
	f.step(plan.Cluster, resource.Host{Name: "hengshan"})
	f.step("hengshan", resource.File{Path: next.path("/etc/x"), Content: "x", Ownership: byRoot(0o600)})
	delta := f.survey(t)
	var known bool
	e := f.executor()
	e.checks = &fakeChecks{}
	e.Notify = func(event Event) {
		if event.Kind == Started && event.Item.Step.Host == "hengshan" {
			known = f.hosts["shaolin"].stateFile(t).Resources["host:hengshan"] != nil
		}
	}
	if _, err := e.Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
	if !known {
		t.Error("something was done on the host before it was remembered")
	}
}

// fakeRuntime is a script that imitates ctr and docker. It represents each running container as a
// file in a directory. One of the containers ignores SIGTERM.
const fakeRuntime = `
case "$0 $*" in
*docker" ps "*"label=io.kubernetes.pod.uid"*) ls "$HOST/tasks" ;;
*docker" stop --time 30 "*) shift 3; for id in "$@"; do rm "$HOST/tasks/$id"; done ;;
*ctr" -n k8s.io tasks ls") echo "TASK PID STATUS"; for id in $(ls "$HOST/tasks"); do echo "$id 1 RUNNING"; done; echo "ended 2 STOPPED" ;;
*ctr" -n k8s.io tasks kill --signal TERM stubborn") ;;
*ctr" -n k8s.io tasks kill --signal "*) rm -f "$HOST/tasks/$7" ;;
*) echo "what is $0 $*?" >&2; exit 1 ;;
esac
`

// All of the kubelet's containers are stopped on a removed host.
func TestContainersStopOnARemovedHost(t *testing.T) {
	t.Parallel()
	for _, runtime := range []string{"containerd.service", plan.DockerUnit} {
		t.Run(runtime, func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "huashan")
			h := f.hosts["huashan"]
			containers := []string{"web", "pause"}
			if runtime != plan.DockerUnit {
				containers = append(containers, "stubborn")
			}
			for _, name := range containers {
				if err := os.MkdirAll(h.path("/tasks/"+name), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			for _, program := range []string{"ctr", "docker"} {
				h.program(t, program, strings.ReplaceAll(fakeRuntime, "rm ", "rm -r "))
			}
			h.program(t, "sleep", "")
			f.step("huashan", resource.Containers{Runtime: runtime})
			delta := f.everything(t)
			delta.Items[0].Change.Action = resource.Delete
			f.mustApply(t, delta)
			if left, err := os.ReadDir(h.path("/tasks")); err != nil || len(left) > 0 {
				t.Errorf("left: %v, %v", left, err)
			}
		})
	}
}
