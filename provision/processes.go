package provision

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

// processes are the identities of processes, "" for one that does not run.
type processes struct {
	identity map[resource.Process]string
	// pod is which pod a static pod's process is of, whether it runs or not:
	// each manifest has another.
	pod map[resource.Process]string
	// held are the other checks of the rollout that held, nil for not having
	// looked.
	held     map[resource.Check]bool
	any      bool // whichever run will do
	reloaded bool // they go on running
	// restarted is true if only the container of a static pod is replaced, and not the pod.
	restarted bool
}

// started is what the state of a host remembers of a unit's process.
func (p processes) started(step plan.Step) string {
	if unit, ok := step.Resource.(resource.Unit); ok {
		return p.identity[resource.Process{Host: step.Host, Unit: unit.Name}]
	}
	return ""
}

// isNew reports whether a process may be taken for the one that is waited for.
func (p processes) isNew(process resource.Process, identity string) bool {
	return p.any || p.reloaded || p.identity[process] == "" || p.identity[process] != identity
}

// rollback is the rollout of a member that gets its previous bytes back: what
// held with them must hold again. Its checks may ask for what only the new
// version has, as at another port; and what was broken before stays so.
func (p processes) rollback(r plan.Rollout) plan.Rollout {
	if p.held == nil {
		return r
	}
	r.After = slices.DeleteFunc(slices.Clone(r.After), func(c resource.Check) bool {
		return c.Kind != resource.CheckProcess && !p.held[c]
	})
	return r
}

// previous reports whether what a host says of a static pod is about the one
// that was there before. The kubelet takes up another manifest in its own time.
func (p processes) previous(process resource.Process, s status) bool {
	return !p.any && !p.restarted && s.pod != "" && s.pod == p.pod[process]
}

// anyProcesses stands for not having looked.
var anyProcesses = processes{any: true}

// status is what a host says of one process.
type status struct {
	identity string        // "" while it does not run
	pod      string        // of a static pod, see processes
	since    time.Time     // by the clock of the host
	age      time.Duration // of the process, when it was looked at
	crashes  int           // since somebody started it
	trouble  string
	failed   bool // it won't be tried again
	log      string
	hint     string // the next step, if it depends on the state of the cluster
}

// look asks a host how processes on it are.
func (e clusterChecks) look(ctx context.Context, host string, wanted []resource.Process) (map[resource.Process]status, error) {
	found := map[resource.Process]status{}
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
			s := status{crashes: u.NRestarts, trouble: u.Trouble(), failed: u.ActiveState == "failed", log: u.Log, since: u.StartedTime, age: u.Age}
			if e.delta != nil && "unit:"+p.Unit == plan.EtcdUnit {
				s.hint = e.delta.EtcdCrashHint(host, u.Log)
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
		s := status{pod: pod.UID, crashes: pod.Attempt, trouble: pod.Trouble(), log: pod.Log, since: pod.StartedTime, age: pod.Age}
		if pod.Running {
			s.identity = pod.UID + " " + pod.Started
		}
		found[p] = s
	}
	return found, nil
}

// ProcessError says why a process can't be waited for any longer, in the words
// of its host.
type ProcessError struct {
	Process resource.Process
	Trouble string // "crashes: exit code 1, restarted 3 times"
	Log     string // its last lines
	hint    string // replaces the hint that follows from the log alone
}

func (e *ProcessError) Error() string {
	text := fmt.Sprintf("%s %s", e.Process.Name(), e.Trouble)
	lines := fact.Complaints(strings.Split(strings.TrimRight(e.Log, "\n"), "\n"))
	if last := lines[len(lines)-1]; last != "" {
		text += ": " + last
	}
	return text
}

// Hint is what is known of such failures.
func (e *ProcessError) Hint() string { return cmp.Or(e.hint, fact.Hint(e.Trouble+"\n"+e.Log)) }

func sortedProcesses(found map[resource.Process]status) []resource.Process {
	return slices.SortedFunc(maps.Keys(found), func(a, b resource.Process) int {
		return strings.Compare(a.Host+"/"+a.Name(), b.Host+"/"+b.Name())
	})
}

// processesOf lists those that checks look at, by host.
func processesOf(checks []resource.Check) map[string][]resource.Process {
	byHost := map[string][]resource.Process{}
	for _, c := range checks {
		if c.Kind == resource.CheckProcess {
			byHost[c.Process.Host] = append(byHost[c.Process.Host], c.Process)
		}
	}
	return byHost
}

// processOf is the process of a unit or static pod; ok is false of what has none.
func processOf(item plan.Item) (p resource.Process, ok bool) {
	switch r := item.Step.Resource.(type) {
	case resource.Unit:
		return resource.Process{Host: item.Step.Host, Unit: r.Name}, true
	case resource.StaticPod:
		return resource.Process{Host: item.Step.Host, Pod: r.Name}, true
	}
	return p, false
}
