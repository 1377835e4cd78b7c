package provision

import (
	"context"
	"maps"
	"sync"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// stateKeeper is the state of one host while it is worked on. What steps
// record is kept here and written in one go when flush is called; a flush that
// finds another under way waits for it and then writes what has come since.
type stateKeeper struct {
	mu    sync.Mutex
	state fact.State
	// changes counts those made to the state, written those that the host has.
	changes, written int

	writing sync.Mutex
}

func (k *stateKeeper) load(state fact.State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state, k.written = state, k.changes
	k.state.Resources = maps.Clone(state.Resources) // what was observed stays as it is
}

// claim says which cluster the host belongs to. One on which nothing is
// managed belongs to none.
func (k *stateKeeper) claim(cluster string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.state.Cluster != cluster && len(k.state.Resources) > 0 {
		k.state.Cluster = cluster
		k.changes++
	}
}

func (k *stateKeeper) put(id resource.ID, record fact.Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.set(id, record)
}

func (k *stateKeeper) set(id resource.ID, record fact.Record) {
	if old := k.state.Resources[string(id)]; old != nil && old.Equal(record) {
		return
	}
	if k.state.Resources == nil { // nothing was loaded
		k.state.Resources = map[string]*fact.Record{}
	}
	k.state.Resources[string(id)] = &record
	k.changes++
}

func (k *stateKeeper) remove(id resource.ID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.state.Resources[string(id)] != nil {
		delete(k.state.Resources, string(id))
		k.changes++
	}
}

func (k *stateKeeper) record(id resource.ID) (fact.Record, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state.Record(string(id))
}

// snapshot returns the state as it is now.
func (k *stateKeeper) snapshot() fact.State {
	k.mu.Lock()
	defer k.mu.Unlock()
	state := k.state
	state.Resources = maps.Clone(state.Resources)
	return state
}

// take returns the bytes to write, or nil when nothing has changed.
func (k *stateKeeper) take() []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.written == k.changes {
		return nil
	}
	k.written = k.changes
	return k.state.Format()
}

// with returns the state with more records, and how many changes it has without.
func (k *stateKeeper) with(records map[resource.ID]fact.Record) (fact.State, int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	next := stateKeeper{state: k.state}
	next.state.Resources = maps.Clone(next.state.Resources)
	for id, record := range records {
		next.set(id, record)
	}
	return next.state, k.changes
}

// recorded is called when the host has what with returned.
func (k *stateKeeper) recorded(records map[resource.ID]fact.Record, changes int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	more := k.changes > changes // has come since
	for id, record := range records {
		k.set(id, record)
	}
	if !more {
		k.written = k.changes
	}
}

// changed reports whether there is something to write.
func (k *stateKeeper) changed() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.written != k.changes
}

func (k *stateKeeper) touch() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.changes++
}

// flush claims the host for its cluster, and writes its state if it has changed.
func (m *machine) flush(ctx context.Context) error {
	m.state.writing.Lock()
	defer m.state.writing.Unlock()
	m.state.claim(m.fleet.inventory.Cluster.Name)
	data := m.state.take()
	if data == nil {
		return nil
	}
	err := m.writeFile(inBatch(ctx, nil), stateWrite(data))
	if err != nil {
		m.state.touch()
	}
	return err
}

func stateWrite(data []byte) fileWrite {
	return fileWrite{
		label:   "write " + fact.StatePath,
		path:    fact.StatePath,
		content: data,
		own:     resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"},
		// The lock is held: what is there was read by this very process, or
		// is lost.
		anyBefore: true,
	}
}

// recordWith is flush for records that hold only if the script that writes them succeeds.
func (m *machine) recordWith(records map[resource.ID]fact.Record, write func(state fileWrite) (ok bool)) {
	m.state.writing.Lock()
	defer m.state.writing.Unlock()
	m.state.claim(m.fleet.inventory.Cluster.Name)
	next, changes := m.state.with(records)
	if write(stateWrite(next.Format())) {
		m.state.recorded(records, changes)
	}
}

// startAndRecord runs a script that starts a program, and has the same script record that in
// the host's state. It does not in a member's turn, which is recorded when the member was seen
// to work, nor where the host may undo the step.
func (t *task) startAndRecord(ctx context.Context, script string, record fact.Record) error {
	if t.batch == nil || t.item.RevertsItself() {
		return t.machine.script(ctx, t.label(), script)
	}
	record.Unproven = t.item.Step.Rollout != nil
	part := &scriptPart{command: command(t.label(), scriptHeader+script), records: map[resource.ID]fact.Record{t.item.Step.Resource.ID(): record}}
	_, err := t.machine.changeTogether(ctx, part)
	t.recorded = part.recorded
	return err
}
