package resource

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

// Unit is the desired state of a systemd unit: enabled and running. Its inputs are the resources
// that it reads, including the unit file, which is a separate File.
//
// The unit is restarted when an input's digest differs from the digest recorded at the unit's last
// successful start. So if kinstall crashes between writing a file and restarting the unit, the next
// apply still restarts the unit.
type Unit struct {
	Name   string
	Inputs []Input
	// Parts holds digests of individual sections of the unit's configuration files, under IDs such
	// as "part:/etc/docker/daemon.json#network". They are stored in the state file together with
	// the digests of the whole files, so that Diff can tell which section changed.
	Parts map[ID]string
	// ReloadOn lists the inputs that the daemon can reload. If only these change, the unit is
	// reloaded instead of restarted.
	ReloadOn []ID
	// NoBlock starts the unit without waiting until it is ready. An etcd member, for example,
	// becomes ready only when enough other members have started. A later health check waits for all
	// of them.
	NoBlock bool
	// BeforeStart is a shell script that runs on the host when an apply starts the unit.
	BeforeStart string
	// Docker is set for dockerd's own unit.
	Docker *Docker
	// Replaces lists the old units that currently listen on this unit's port. When kinstall starts
	// this unit, it tells the old units to stop listening.
	Replaces []Replaced
	// Idle lists other units that start automatically when this unit's packages are installed, and
	// that the cluster does not need. kinstall stops them when it starts this unit.
	Idle []string
	// Allowed lists the SELinux permissions that the daemon needs beyond the default policy.
	Allowed Allowed
}

// Allowed is a set of additional permissions for hosts where SELinux is enabled.
type Allowed struct {
	Booleans []string // SELinux booleans to turn on, if the host's policy has them: "haproxy_connect_any"
	Ports    []int    // TCP ports where web servers may listen
}

// Replaced is an old unit whose port another unit on the same host takes over. A separate step
// deletes the old unit when it is no longer needed.
type Replaced struct {
	Unit string
	// Quit is the signal, such as "QUIT", that makes the main process stop listening but keep
	// serving its open connections.
	Quit string
}

// Docker holds the extra data needed to restart dockerd. While containers are running, dockerd
// ignores changes to the docker0 configuration. To change docker0, the containers are stopped and
// started again.
type Docker struct {
	// Bridge is the address docker0 must have, with its prefix length
	// ("10.1.10.1/24"); "" where there is no docker0.
	Bridge string
	// Network is the key in Unit.Parts of the configuration section that defines docker0.
	Network ID
}

// DockerBridge is the interface of Docker's default network.
const DockerBridge = "docker0"

// fieldContainers is the name of the Field that marks a Change as restarting all containers.
const fieldContainers = "containers"

// RestartsContainers reports whether applying the change restarts every running container on the
// host.
func (c Change) RestartsContainers() bool {
	return slices.ContainsFunc(c.Fields, func(f Field) bool { return f.Name == fieldContainers })
}

// Recorded takes the digests of the unit's inputs, and adds the digests in u.Parts to the same map.
// The result is the map to store in the state file.
func (u Unit) Recorded(digests map[string]string) map[string]string {
	for id, digest := range u.Parts {
		digests[string(id)] = digest
	}
	return digests
}

func (u Unit) ID() ID { return NewID(KindUnit, u.Name) }

// Queries covers the unit and all its inputs.
func (u Unit) Queries() []fact.Query {
	queries := make([]fact.Query, 0, 2+len(u.Inputs)) // most inputs have one query
	queries = append(queries, fact.Query{Kind: fact.KindUnit, Name: u.Name})
	for _, input := range u.Inputs {
		queries = append(queries, input.Queries()...)
	}
	return queries
}

// Digests returns the digests of the unit's inputs, by resource ID. It omits inputs whose digest
// can't be computed yet.
func (u Unit) Digests(facts fact.Set) map[string]string {
	digests, _ := inputDigests(u.Inputs, facts)
	return digests
}

func (u Unit) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Unit(u.Name)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp}
	record, known := recorded(facts, u.ID())
	digests, unknown := inputDigests(u.Inputs, facts)
	digests = u.Recorded(digests)
	change.Record = fact.Record{Inputs: digests}

	trouble := found.Trouble()
	if trouble != "" {
		change.troubled(trouble, found.Log)
	}
	if !found.Running() && (!found.Starting() || found.LoadState != "loaded") {
		change.Action = Create
		before := found.ActiveState
		switch {
		case found.LoadState == "not-found":
			before = ""
		case before == "activating":
			before = found.SubState // for example, "auto-restart"
		}
		change.Fields = append(change.Fields, Field{Name: "active", Before: before, After: "active"})
		switch {
		case !known || len(record.Inputs) == 0:
			change.because(Missing, "to be started")
			if trouble != "" {
				change.because(Missing, trouble)
			}
		case trouble == "" || trouble == found.ActiveState:
			change.because(Drift, found.ActiveState+" on the host")
		default:
			change.because(Drift, trouble)
		}
	} else {
		changed := append([]string{}, unknown...)
		for id, digest := range digests {
			if record.Inputs[id] != digest {
				changed = append(changed, id)
			}
		}
		for id := range record.Inputs {
			if _, stays := digests[id]; !stays && !slices.Contains(unknown, id) {
				changed = append(changed, id)
			}
		}
		if len(changed) > 0 {
			change.Action = Restart
			if u.reloadable(changed) {
				change.Action = Reload
			}
			if !known || record.Inputs == nil {
				change.because(Follows, fmt.Sprintf("%s: was not started by kinstall", change.Action))
			} else {
				change.because(Follows, fmt.Sprintf("%s: %s", change.Action, describeInputs(changed)))
			}
		} else if err := u.compareProcess(&change, facts, found, record); err != nil {
			return Change{}, err
		}
		if trouble != "" {
			change.because(Drift, trouble)
			if change.Action == NoOp {
				change.Action = Verify
			}
		}
		if u.Docker != nil {
			u.Docker.diff(&change, facts, changed)
		}
	}
	if change.Action == NoOp && record.Unproven {
		change.unproven()
	}
	if found.UnitFileState != "enabled" && found.UnitFileState != "static" && found.UnitFileState != "generated" {
		change.Fields = append(change.Fields, Field{Name: "enabled", Before: found.UnitFileState, After: "enabled"})
		if change.Action == NoOp || change.Action == Verify {
			change.Action = Update
			change.because(Drift, "not enabled at boot")
		}
	}
	return change, nil
}

// startMargin is the tolerance for comparing a process's start time with file timestamps.
const startMargin = 100 * time.Millisecond

// compareProcess checks that a running unit uses the current versions of its input files. That is
// certain if the unit still has the process that kinstall started.
//
// After a crash, a reboot or a manual restart, the unit has a different process, which read the
// files when it started. If a file was written after that start, or differs from the content that
// kinstall wrote, the function sets the action to Restart or Reload.
func (u Unit) compareProcess(change *Change, facts fact.Set, found fact.Unit, record fact.Record) error {
	if record.Started != "" && found.Started != "" && record.Started != found.Started {
		var stale []string
		because := ""
		for _, input := range u.Inputs {
			why, err := notAsStarted(input, facts, found.StartedTime)
			if err != nil {
				return err
			}
			if why != "" {
				stale, because = append(stale, string(input.ID())), cmp.Or(because, why)
			}
		}
		if len(stale) > 0 {
			change.Action = Restart
			if u.reloadable(stale) {
				change.Action = Reload
			}
			change.because(Drift, fmt.Sprintf("%s: %s", change.Action, because))
			return nil
		}
	}
	change.Record.Started = found.Started
	if found.NeedDaemonReload {
		change.Action = Update
		change.because(Drift, "systemd has not reloaded its changed unit file")
	}
	return nil
}

// notAsStarted checks whether a process that started at the given time may have read a wrong
// version of one of the input's files. It returns the reason for that suspicion, or "" if all files
// are correct and older than the process. The age of a file does not matter if another program has
// rewritten the file with the desired settings, or if the host has renewed a certificate.
func notAsStarted(input Input, facts fact.Set, began time.Time) (string, error) {
	if c, ok := input.(Certificate); ok && c.renewed(facts) || rewritten(input, facts) {
		return "", nil
	}
	record, _ := recorded(facts, input.ID())
	for _, q := range input.Queries() {
		if q.Kind != fact.KindFile {
			continue
		}
		file, err := facts.File(q.Name)
		if err != nil {
			return "", err
		}
		written := record.Files[q.Name]
		switch {
		case !file.Exists || file.Type == "directory":
		case file.SHA256 != "" && written != "" && file.SHA256 != written:
			return fmt.Sprintf("was started with a manually changed %s", q.Name), nil
		case file.MTime.After(began.Add(-startMargin)) || file.CTime.After(began.Add(-startMargin)):
			return fmt.Sprintf("was started before %s was written", q.Name), nil
		}
	}
	return "", nil
}

// diff sets change.Action to Restart if docker0 must be reconfigured. It also records that all
// containers on the host will restart.
func (d Docker) diff(change *Change, facts fact.Set, changed []string) {
	found := facts.Host.Interfaces[DockerBridge]
	wrong := d.Bridge != "" && !slices.Contains(found, d.Bridge)
	if !wrong && !slices.Contains(changed, string(d.Network)) {
		return
	}
	change.Action = Restart
	reason := "its network changes"
	if wrong {
		before := strings.Join(found, ", ")
		reason = fmt.Sprintf("%s changes from %s to %s", DockerBridge, cmp.Or(before, "nothing"), d.Bridge)
		change.Fields = append(change.Fields, Field{Name: DockerBridge, Before: before, After: d.Bridge})
	}
	change.because(Follows, reason+": all containers of this host are restarted")
	change.Fields = append(change.Fields, Field{Name: fieldContainers, Before: "running", After: "restarted"})
}

// reloadable reports whether the daemon can reload every changed input.
func (u Unit) reloadable(changed []string) bool {
	return !slices.ContainsFunc(changed, func(id string) bool { return !slices.Contains(u.ReloadOn, ID(id)) })
}

// describeInputs summarizes the changed inputs, naming at most two of them.
func describeInputs(ids []string) string {
	var names []string
	for _, id := range sorted(ids) {
		name := ID(id).Name()
		if ID(id).Kind() == "part" {
			name, _, _ = strings.Cut(name, "#") // keep only the path
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	switch len(names) {
	case 1:
		return names[0] + " changes"
	case 2:
		return names[0] + " and " + names[1] + " change"
	default:
		return fmt.Sprintf("%s, %s and %d more change", names[0], names[1], len(names)-2)
	}
}
