package render

import (
	"cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/rollout"
)

// timeline shows which steps can run in parallel. It is computed by simulating an apply, and
// assigns each step to a time slot, called a moment. The first moment is 0. A health check takes
// one moment, and so does the update of one member in a rolling update. A sequence of ordinary
// changes shares one moment. The members of a rolling update are ordered by a rollout.Machine, as
// in a real apply.
type timeline struct {
	moments int
	at      map[plan.StepID]int
}

// A task is a unit of work in the simulated apply: a change, a health check, or all steps that
// update one member of a rolling update.
type task struct {
	steps   []plan.StepID
	member  string              // the step ID of the updated member, or "" outside a rolling update
	machine *rollout.Machine    // decides when the member is updated
	first   rollout.CommandKind // the first command of the member's update
	gate    bool
	after   int // the earliest moment at which the task may start
	waits   int // number of unfinished dependencies
	next    []*task
	ended   bool
}

// timelineOf computes a document's timeline. Steps in a dependency cycle, which only an edited
// document can have, are placed last.
func timelineOf(doc *Document) timeline {
	s := &simulation{timeline: timeline{at: map[plan.StepID]int{}}, of: map[plan.StepID]*task{}, members: map[string]*task{}}
	s.turns(doc.Rollouts)
	for _, section := range doc.sections() {
		for _, e := range section.entries {
			s.task(plan.NewStepID(e.Host, e.ID)).gate = e.gate != nil
		}
	}
	for _, section := range doc.sections() {
		for _, e := range section.entries {
			s.edges(e)
		}
	}
	s.run()
	return s.timeline
}

type simulation struct {
	timeline
	all     []*task
	of      map[plan.StepID]*task
	members map[string]*task
	running []*task // tasks of the current moment
	held    []*task // tasks delayed until the next moment
	now     int
}

// The method turns creates a task for each member of a rolling update. It also creates the state
// machines that order these tasks. Rolling updates of the same component, such as the kubelet,
// share one rollout.Machine. Every other rolling update gets its own.
func (s *simulation) turns(rollouts []Rollout) {
	groups, members := map[string][]rollout.Group{}, map[string][]rollout.Member{}
	var programs []string
	for _, r := range rollouts {
		program := cmp.Or(r.Program, "group "+r.Group)
		if groups[program] == nil {
			programs = append(programs, program)
		}
		groups[program] = append(groups[program], rollout.Group{Name: r.Group, Program: r.Program, AtOnce: r.AtOnce})
		for _, m := range r.Members {
			id := plan.NewStepID(m.Host, m.ID)
			if s.of[id] != nil {
				continue // ignore a member that the document lists twice
			}
			h := s.task(id)
			h.member = string(id)
			s.members[h.member] = h
			for _, part := range m.Parts {
				if s.of[part] == nil {
					s.of[part] = h
					h.steps = append(h.steps, part)
				}
			}
			members[program] = append(members[program], rollout.Member{Name: h.member, Group: r.Group, Down: m.Down, Unchanged: m.Unchanged})
		}
	}
	for _, program := range programs {
		machine := rollout.New(groups[program], members[program])
		for _, m := range members[program] {
			s.members[m.Name].machine = machine
		}
	}
}

func (s *simulation) task(id plan.StepID) *task {
	h := s.of[id]
	if h == nil {
		h = &task{steps: []plan.StepID{id}}
		s.of[id] = h
		s.all = append(s.all, h)
	}
	return h
}

func (s *simulation) edges(e entry) {
	h := s.of[plan.NewStepID(e.Host, e.ID)]
	for _, id := range e.After {
		if before := s.of[id]; before != nil && before != h {
			before.next = append(before.next, h)
			h.waits++
		}
	}
}

// run advances the simulation until no task can start.
func (s *simulation) run() {
	for _, h := range s.all {
		if h.waits == 0 {
			s.begin(h)
		}
	}
	for len(s.running)+len(s.held) > 0 {
		ending, held := s.running, s.held
		s.running, s.held = nil, nil
		s.now++
		for _, h := range held {
			s.begin(h)
		}
		for _, h := range ending {
			s.finish(h)
		}
	}
	for _, h := range s.all {
		if !h.ended {
			s.place(h)
		}
	}
}

// begin starts a task whose dependencies have all finished.
func (s *simulation) begin(h *task) {
	switch {
	case h.after > s.now:
		s.held = append(s.held, h)
	case h.machine != nil:
		s.decide(h.machine, rollout.Event{Kind: rollout.Ready, Member: h.member})
	case h.gate:
		s.place(h)
		s.running = append(s.running, h)
	default:
		s.place(h)
		s.end(h)
	}
}

func (s *simulation) place(h *task) {
	for _, id := range h.steps {
		s.at[id] = s.now
	}
	s.moments = max(s.moments, s.now+1)
}

// The answers table maps each command of a rollout.Machine to the event that reports the command's
// success. In the simulation, every command succeeds.
var answers = map[rollout.CommandKind]rollout.EventKind{
	rollout.Ask: rollout.Asked, rollout.Change: rollout.Changed, rollout.See: rollout.Seen, rollout.Record: rollout.Recorded,
}

// The method decide sends an event to the state machine m and handles the commands that m returns.
// If a command continues the update of e.Member, decide returns that command's kind. Every other
// command starts the update of a member.
func (s *simulation) decide(m *rollout.Machine, e rollout.Event) (next rollout.CommandKind) {
	for _, c := range m.Step(e) {
		if c.Member == e.Member && e.Kind != rollout.Ready {
			next = c.Kind
			continue
		}
		h := s.members[c.Member]
		s.place(h)
		s.running = append(s.running, h)
		h.first = c.Kind
	}
	return next
}

// finish completes a running task.
func (s *simulation) finish(h *task) {
	if h.machine != nil {
		for kind := h.first; answers[kind] != ""; {
			kind = s.decide(h.machine, rollout.Event{Kind: answers[kind], Member: h.member})
		}
	}
	s.end(h)
}

func (s *simulation) end(h *task) {
	h.ended = true
	plain := h.machine == nil && !h.gate
	for _, next := range h.next {
		if plain && (next.machine != nil || next.gate) {
			next.after = max(next.after, s.now+1)
		}
		if next.waits--; next.waits == 0 {
			s.begin(next)
		}
	}
}
