package check

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Processes identifies the processes of one service instance at one point in time.
// Comparing the identities before and after a change shows whether a process was restarted. The
// identity of a stopped process is "".
type Processes struct {
	Identity map[resource.Process]string
	// pod is the UID of each static pod, whether it is running or not. Each version of a manifest
	// has a different UID.
	pod map[resource.Process]string
	// Replaced is when the change began to write the manifest, by the workstation's clock.
	Replaced time.Time
	// passing records which health checks passed at that time. It is nil if the checks
	// were not run.
	passing  map[resource.Check]bool
	Any      bool // don't require a restart: any running process passes the health check
	Reloaded bool // the processes are reloaded, not restarted
	// Restarted is true if only the container of a static pod is replaced, and not the
	// pod.
	Restarted bool
	// Booted is true after a boot. All processes then start at once, and some crash
	// until their dependencies are up, so crashes don't end the health check early.
	Booted bool
}

// Started returns the identity of the process that runs the step's systemd unit. The
// host's state file stores this value to identify the process that read the unit's current files.
// If the step is not a unit, started returns "".
func (p Processes) Started(step plan.Step) string {
	if unit, ok := step.Resource.(resource.Unit); ok {
		return p.Identity[resource.Process{Host: step.Host, Unit: unit.Name}]
	}
	return ""
}

// isNew reports whether a process, which now has the given identity, was restarted since p was
// recorded. It always returns true if the change requires no restart.
func (p Processes) isNew(process resource.Process, identity string) bool {
	return p.Any || p.Reloaded || p.Identity[process] == "" || p.Identity[process] != identity
}

// Rollback returns a copy of r with the health checks to run after a rollback. It keeps
// only the checks that passed before the change, and the checks that the processes are running. The
// dropped checks could fail even after a successful rollback: they may require the new version (for
// example, a new port), or may test something that was already broken.
func (p Processes) Rollback(r plan.Rollout) plan.Rollout {
	r.After = slices.DeleteFunc(slices.Clone(r.After), p.omits)
	return r
}

// Omitted describes the health checks that Rollback drops.
func (p Processes) Omitted(r plan.Rollout) string {
	var texts []string
	for _, c := range r.After {
		if p.omits(c) {
			texts = append(texts, c.Text)
		}
	}
	return strings.Join(texts, "; ")
}

func (p Processes) omits(c resource.Check) bool {
	return p.passing != nil && c.Kind != resource.CheckProcess && !p.passing[c]
}

// previous reports whether s still describes the static pod from before the change. This
// happens shortly after a change, because the kubelet notices a new manifest only after a delay.
func (p Processes) previous(process resource.Process, s processStatus) bool {
	return !p.Any && !p.Restarted && s.pod != "" && s.pod == p.pod[process]
}

// recreated reports whether a static pod's process started after its manifest was written. Such a
// pod can have the UID of the previous pod: if the manifest returns to an earlier version before the
// kubelet has started any other, as after an interrupted apply, the UID returns too.
func (p Processes) recreated(s processStatus) bool {
	return !p.Replaced.IsZero() && s.identity != "" && s.age < time.Since(p.Replaced)
}

// AnyProcesses takes the place of the processes before a change when no restart is expected. With
// this value, a health check accepts any running process.
var AnyProcesses = Processes{Any: true}

// processStatus is the state of one process on a host.
type processStatus struct {
	identity string        // changes with each restart; "" while the process is not running
	pod      string        // UID of a static pod
	since    time.Time     // start time, by the host's clock
	age      time.Duration // how long the process had been running at the time of the query
	crashes  int           // number of crashes since the last explicit start
	trouble  string
	failed   bool // systemd no longer restarts the process
	log      string
	hint     string // advice for the user, if it depends on the state of the cluster
}

// processStatuses queries a host for the status of processes.
func (e Cluster) processStatuses(ctx context.Context, host string, wanted []resource.Process) (map[resource.Process]processStatus, error) {
	found := map[resource.Process]processStatus{}
	if len(wanted) == 0 {
		return found, nil
	}
	var queries []fact.Query
	for _, p := range wanted {
		queries = append(queries, p.Query())
	}
	m, err := e.Fleet.Connect(ctx, host)
	if err != nil {
		return nil, err
	}
	facts, _, err := m.Ask(ctx, queries)
	if err != nil {
		return nil, err
	}
	for _, p := range wanted {
		if p.Unit != "" {
			u, err := facts.Unit(p.Unit)
			if err != nil {
				return nil, err
			}
			s := processStatus{crashes: u.NRestarts, trouble: u.Trouble(), failed: u.ActiveState == "failed", log: u.Log, since: u.StartedTime, age: u.Age}
			if e.Delta != nil && "unit:"+p.Unit == plan.EtcdUnit {
				s.hint = e.Delta.EtcdCrashHint(host, u.Log)
			}
			if u.Running() {
				s.identity = u.Started
			} else if s.trouble == "" {
				s.trouble = "is " + u.ActiveState
			}
			found[p] = s
			continue
		}
		pod, err := facts.Pod(p.Pod)
		if err != nil {
			return nil, err
		}
		s := processStatus{pod: pod.UID, crashes: pod.Attempt, trouble: pod.Trouble(), log: pod.Log, since: pod.StartedTime, age: pod.Age}
		if pod.Running {
			s.identity = pod.UID + " " + pod.Started
		}
		found[p] = s
	}
	return found, nil
}

// ProcessError reports a failed process, with the diagnosis from its host.
type ProcessError struct {
	Process resource.Process
	Trouble string // what is wrong, for example "crashes: exit code 1, restarted 3 times"
	Log     string // last lines of the process's log
	hint    string // overrides the hint that is derived from the log
}

func (e *ProcessError) Error() string {
	text := fmt.Sprintf("%s %s", e.Process.Name(), e.Trouble)
	lines := fact.Complaints(strings.Split(strings.TrimRight(e.Log, "\n"), "\n"))
	if last := lines[len(lines)-1]; last != "" {
		text += ": " + last
	}
	return text
}

// Hint returns advice for known failures.
func (e *ProcessError) Hint() string { return cmp.Or(e.hint, fact.Hint(e.Trouble+"\n"+e.Log)) }

func sortedProcesses(found map[resource.Process]processStatus) []resource.Process {
	return slices.SortedFunc(maps.Keys(found), func(a, b resource.Process) int {
		return strings.Compare(a.Host+"/"+a.Name(), b.Host+"/"+b.Name())
	})
}

// processesOf returns the processes that the checks refer to, by host.
func processesOf(checks []resource.Check) map[string][]resource.Process {
	byHost := map[string][]resource.Process{}
	for _, c := range checks {
		if c.Kind == resource.CheckProcess {
			byHost[c.Process.Host] = append(byHost[c.Process.Host], c.Process)
		}
	}
	return byHost
}

// ProcessOf returns the process of a unit or static pod. ok is false for other resources.
func ProcessOf(item plan.Item) (p resource.Process, ok bool) {
	switch r := item.Step.Resource.(type) {
	case resource.Unit:
		return resource.Process{Host: item.Step.Host, Unit: r.Name}, true
	case resource.StaticPod:
		return resource.Process{Host: item.Step.Host, Pod: r.Name}, true
	}
	return p, false
}
