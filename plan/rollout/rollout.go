// Package rollout makes the decisions of a rolling update: which member is next, what is rolled
// back, and what is recorded as done. A member is one instance of a service, such as the kubelet on
// one host.
//
// The package is a pure state machine: no goroutines, no clock, no I/O. A Machine receives an Event
// and returns Commands. The caller executes the commands, in any order and concurrently, and
// reports the result of each as an event. The same events always produce the same commands.
//
// The machine guarantees the following, whatever results the caller reports:
//
//   - A group never updates more running members at a time than Group.AtOnce allows, or than one
//     batch has.
//   - The first running member of a program (the canary) is updated alone. Other running members,
//     in all groups of that program, wait until it has passed its health check.
//   - A running member is changed only after a check that the other members can take over.
//   - Members that are down are updated first and all at once: there is no service to interrupt,
//     and they may need each other. No running member is changed until these updates have ended.
//   - A change is recorded only after the member passes its health check.
//   - A changed member that fails its health check is rolled back.
//   - After a failure or a Stop event, no further member is changed in the group, or in any other
//     group of the same program.
package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
)

// Group is a set of members that share a rolling update.
type Group struct {
	Name string
	// Program names a component that several groups run. For example, the kubelet has one group for
	// control-plane nodes and one for workers. Such groups share one canary, the member that is
	// updated first and alone. Program is "" if no other group runs the component.
	Program string
	// AtOnce is the number of running members that may be updated at the same time, after the first
	// member has passed its health check. A value below 1 counts as 1.
	AtOnce int
	// Most limits the members of a batch that are updated at the same time; 0 means no limit.
	Most int
}

// Member is one process, on one host, to be changed.
type Member struct {
	Name  string // unique across all groups
	Group string
	// Down means that the member is not running now.
	Down bool
	// Unchanged means that nothing is written or restarted. The member only gets its health check,
	// and is rolled back if that fails.
	Unchanged bool
	// Inconclusive means that the member's health check can pass even if the change is bad. The
	// member therefore can't serve as the canary, which tests the change for the other members. If
	// another member of its group can be the canary, this member waits until the canary has passed
	// its health check.
	Inconclusive bool
	// Batch orders the members of a group: a member waits for the end of all lower batches, and shares
	// its time only with its own batch. Group.AtOnce then does not apply. 0 means no fixed batch.
	Batch int
}

// EventKind is what happened to a member.
type EventKind string

// The types of events. All except Ready, Blocked and Stop report the result of a command, and
// Event.Err is set if the command failed.
const (
	Ready      EventKind = "ready"       // the member's dependencies are done
	Blocked    EventKind = "blocked"     // the member's dependencies will never be done
	Asked      EventKind = "asked"       // the result of Ask; an error means that the other members can't take over
	Changed    EventKind = "changed"     // the result of Change
	Seen       EventKind = "seen"        // the result of See; an error means that the health check failed
	RolledBack EventKind = "rolled-back" // the result of RollBack; an error means that the rollback or its health check failed
	Recorded   EventKind = "recorded"    // the result of Record; after an error, the member is healthy but its change is not recorded
	Stop       EventKind = "stop"        // start no further updates; this event names no member
)

// Event is an input of a Machine.
type Event struct {
	Kind   EventKind
	Member string
	Err    error
	// Untouched means that the command failed before it changed the member, so no rollback is
	// needed.
	Untouched bool
}

// CommandKind is an action to take for a member.
type CommandKind string

// The commands. Each member's last command is exactly one of Finished, Failed and Skipped.
const (
	Ask      CommandKind = "ask"       // check that the other members can take over
	Change   CommandKind = "change"    // write the new files and start the member
	See      CommandKind = "see"       // check that the new process is healthy and stays healthy
	RollBack CommandKind = "roll-back" // restore the previous files, start the member and check its health
	Record   CommandKind = "record"    // record the change as done
	Finished CommandKind = "finished"
	Failed   CommandKind = "failed"
	Skipped  CommandKind = "skipped"
)

// Command is an action that a Machine asks its caller to execute.
type Command struct {
	Kind   CommandKind
	Member string
	// Err is the reason why the member failed. For a Skipped command, it is the error that stopped
	// the member's group.
	Err error
	// Stands is the state in which a Failed member was left.
	Stands Standing
}

// Standing is the state in which a failed member was left.
type Standing string

// The states of a failed member.
const (
	Untouched  Standing = "untouched"   // never changed
	PutBack    Standing = "put back"    // rolled back and healthy
	Unrestored Standing = "unrestored"  // the rollback or its health check failed
	Unrecorded Standing = "not on file" // changed and healthy, but not recorded
)

// phase is a member's progress through its update.
type phase int

const (
	pending phase = iota // waits for its dependencies
	waiting              // waits for a free slot in its group
	asking
	changing
	seeing
	rollingBack
	recording
	ended
)

type member struct {
	Member
	position int
	phase    phase
	cause    error // the error that caused the member's rollback
}

type group struct {
	Group
	program *program
}

// program is the state that all groups of one component share.
type program struct {
	proven  bool  // the canary has passed its health check, so the other members may change
	stopped error // the error after which no further member is changed
}

// Machine holds the state of the rolling updates of all groups. Create one with New.
type Machine struct {
	groups  map[string]*group
	members map[string]*member
	order   []*member // in the order given to New
	stopped bool      // a Stop event was received
}

// New returns a machine for the given members. Members that are ready at the same time start in the
// given order. If a member names a group that is missing from the groups argument, that group
// changes one member at a time. New panics if a member name occurs twice.
func New(groups []Group, members []Member) *Machine {
	m := &Machine{groups: map[string]*group{}, members: map[string]*member{}}
	programs := map[string]*program{}
	add := func(g Group) {
		name := "program " + g.Program
		if g.Program == "" {
			name = "group " + g.Name
		}
		if programs[name] == nil {
			programs[name] = &program{}
		}
		m.groups[g.Name] = &group{Group: g, program: programs[name]}
	}
	for _, g := range groups {
		add(g)
	}
	for i, one := range members {
		if m.members[one.Name] != nil {
			panic("rollout: member " + one.Name + " is given twice")
		}
		if m.groups[one.Group] == nil {
			add(Group{Name: one.Group, AtOnce: 1})
		}
		added := &member{Member: one, position: i}
		m.members[one.Name] = added
		m.order = append(m.order, added)
	}
	return m
}

// Step processes an event and returns the commands to execute now. It panics on an event that is
// impossible in the member's current phase.
func (m *Machine) Step(e Event) []Command {
	if e.Kind == Stop {
		m.stopped = true
		return m.skipWaiting()
	}
	one := m.members[e.Member]
	if one == nil {
		panic("rollout: no member " + e.Member)
	}
	var commands []Command
	do := func(kind CommandKind, next phase) {
		one.phase = next
		commands = append(commands, Command{Kind: kind, Member: one.Name})
	}
	end := func(c Command) {
		one.phase = ended
		c.Member = one.Name
		commands = append(commands, c)
	}
	fail := func(err error, stands Standing) {
		m.groups[one.Group].program.stop(err)
		end(Command{Kind: Failed, Err: err, Stands: stands})
	}
	switch expected := expects(one.phase); {
	case e.Kind == Ready && one.phase == pending:
		one.phase = waiting
	case e.Kind == Blocked && one.phase == pending:
		end(Command{Kind: Skipped})
	case e.Kind != expected:
		panic(fmt.Sprintf("rollout: member %s: %s in phase %d", one.Name, e.Kind, one.phase))
	case e.Kind == Asked && e.Err != nil:
		fail(e.Err, Untouched)
	case e.Kind == Asked && (m.stopped || m.groups[one.Group].program.stopped != nil):
		end(Command{Kind: Skipped, Err: m.groups[one.Group].program.stopped})
	case e.Kind == Asked:
		do(Change, changing)
	case e.Err != nil && e.Untouched:
		fail(e.Err, Untouched)
	case (e.Kind == Changed || e.Kind == Seen) && e.Err != nil:
		one.cause = e.Err
		// Stop the group before the rollback starts. Otherwise waiting members could begin the same
		// bad change while the rollback runs.
		m.groups[one.Group].program.stop(e.Err)
		do(RollBack, rollingBack)
	case e.Kind == Changed:
		do(See, seeing)
	case e.Kind == Seen:
		do(Record, recording)
	case e.Kind == RolledBack && e.Err != nil:
		fail(fmt.Errorf("%w; %w", one.cause, e.Err), Unrestored)
	case e.Kind == RolledBack:
		fail(one.cause, PutBack)
	case e.Kind == Recorded && e.Err != nil:
		fail(e.Err, Unrecorded)
	case e.Kind == Recorded:
		if !one.Inconclusive {
			m.groups[one.Group].program.proven = true
		}
		end(Command{Kind: Finished})
	}
	return append(commands, m.next()...)
}

// The function expects returns the event that ends a phase.
func expects(p phase) EventKind {
	return map[phase]EventKind{asking: Asked, changing: Changed, seeing: Seen, rollingBack: RolledBack, recording: Recorded}[p]
}

func (p *program) stop(err error) {
	if p.stopped == nil {
		p.stopped = err
	}
}

// The method next starts all members that may start.
func (m *Machine) next() []Command {
	commands := m.skipWaiting()
	for _, name := range slices.Sorted(maps.Keys(m.groups)) {
		commands = append(commands, m.begin(m.groups[name])...)
	}
	return commands
}

// skipWaiting returns a Skipped command for each waiting member whose group was stopped by a
// failure or a Stop event.
func (m *Machine) skipWaiting() []Command {
	var commands []Command
	for _, one := range m.order {
		cause := m.groups[one.Group].program.stopped
		if one.phase == waiting && (m.stopped || cause != nil) {
			one.phase = ended
			commands = append(commands, Command{Kind: Skipped, Member: one.Name, Err: cause})
		}
	}
	return commands
}

// The method begin starts the updates of as many of a group's waiting members as the guarantees in
// the package comment allow.
func (m *Machine) begin(g *group) []Command {
	var commands []Command
	down := 0                         // the group's members that are down and whose update has not ended
	serving, same := 0, 0             // running members that are being updated: in this group, and in all groups of its program
	lowest, current := math.MaxInt, 0 // the first batch that has not ended, and the batch that is being updated
	for _, one := range m.order {
		own := one.Group == g.Name
		if own && one.Batch > 0 && one.phase != ended {
			lowest = min(lowest, one.Batch)
		}
		switch {
		case one.phase == ended:
		case one.Down && own:
			down++
			if one.phase == waiting {
				commands = append(commands, m.first(one))
			}
		case one.Down || one.phase < asking:
		case own:
			serving, same, current = serving+1, same+1, one.Batch
		case m.groups[one.Group].program == g.program:
			same++
		}
	}
	awaitsCanary := !g.program.proven && slices.ContainsFunc(m.order, func(one *member) bool {
		return one.Group == g.Name && one.phase != ended && !one.Inconclusive
	})
	for _, one := range m.order {
		if one.Group != g.Name || one.phase != waiting || down > 0 || one.Inconclusive && awaitsCanary {
			continue
		}
		limit := max(g.AtOnce, 1)
		if one.Batch > 0 {
			limit = cmp.Or(g.Most, math.MaxInt)
		}
		if one.Batch <= lowest && (serving == 0 || one.Batch == current) && serving < limit && (g.program.proven || same == 0) {
			commands = append(commands, m.first(one))
			serving, same, current = serving+1, same+1, one.Batch
		}
	}
	return commands
}

// The method first returns the first command of a member's update.
func (m *Machine) first(one *member) Command {
	kind := Ask
	one.phase = asking
	switch {
	case one.Unchanged:
		kind, one.phase = See, seeing
	case one.Down:
		kind, one.phase = Change, changing
	}
	return Command{Kind: kind, Member: one.Name}
}

// Left returns the names of the members whose update has not ended, in the order given to New.
func (m *Machine) Left() []string {
	var names []string
	for _, one := range m.order {
		if one.phase != ended {
			names = append(names, one.Name)
		}
	}
	return names
}
