package fleet

import (
	"context"
	"maps"
	"sync"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
)

// StateKeeper holds one host's state in memory during a run. Flush writes the accumulated records
// at once. A concurrent flush waits, and then writes any newer records.
type StateKeeper struct {
	mu    sync.Mutex
	state fact.State
	// The field changes counts all modifications of the state. The field written counts the
	// modifications that are stored on the host.
	changes, written int

	writing sync.Mutex
}

// Load replaces the state with the one observed on the host.
func (k *StateKeeper) Load(state fact.State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state, k.written = state, k.changes
	k.state.Resources = maps.Clone(state.Resources) // leave the observed facts unchanged
}

// claim records the machine's cluster name and host name in the state. If kinstall manages nothing
// on the machine, the host name is cleared, so that the machine can be reused under another name.
func (k *StateKeeper) claim(cluster, host string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.state.Resources) == 0 {
		cluster, host = k.state.Cluster, ""
	}
	if k.state.Cluster != cluster || k.state.Host != host {
		k.state.Cluster, k.state.Host = cluster, host
		k.changes++
	}
}

// Put records a resource.
func (k *StateKeeper) Put(id resource.ID, record fact.Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.set(id, record)
}

func (k *StateKeeper) set(id resource.ID, record fact.Record) {
	if old := k.state.Resources[string(id)]; old != nil && old.Equal(record) {
		return
	}
	if k.state.Resources == nil { // nothing was loaded
		k.state.Resources = map[string]*fact.Record{}
	}
	k.state.Resources[string(id)] = &record
	k.changes++
}

// Remove deletes a resource's record.
func (k *StateKeeper) Remove(id resource.ID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.state.Resources[string(id)] != nil {
		delete(k.state.Resources, string(id))
		k.changes++
	}
}

// Record returns a resource's record.
func (k *StateKeeper) Record(id resource.ID) (fact.Record, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state.Record(string(id))
}

// Snapshot returns a copy of the current state.
func (k *StateKeeper) Snapshot() fact.State {
	k.mu.Lock()
	defer k.mu.Unlock()
	state := k.state
	state.Resources = maps.Clone(state.Resources)
	return state
}

// take returns the bytes to write, or nil when nothing has changed.
func (k *StateKeeper) take() []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.written == k.changes {
		return nil
	}
	k.written = k.changes
	return k.state.Format()
}

// with returns a copy of the state that includes the given records. It also returns the current
// change count, which does not count these records.
func (k *StateKeeper) with(records map[resource.ID]fact.Record) (fact.State, int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	next := StateKeeper{state: k.state}
	next.state.Resources = maps.Clone(next.state.Resources)
	for id, record := range records {
		next.set(id, record)
	}
	return next.state, k.changes
}

// recorded adds the records to the state in memory. Call it after the state that StateKeeper.with
// returned has been written to the host.
func (k *StateKeeper) recorded(records map[resource.ID]fact.Record, changes int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	more := k.changes > changes // other changes were made in the meantime
	for id, record := range records {
		k.set(id, record)
	}
	if !more {
		k.written = k.changes
	}
}

// Changed reports whether there is something to write.
func (k *StateKeeper) Changed() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.written != k.changes
}

func (k *StateKeeper) touch() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.changes++
}

// Flush writes the host's state if it has changed. The state includes the cluster name and the host
// name.
func (m *Machine) Flush(ctx context.Context) error {
	m.State.writing.Lock()
	defer m.State.writing.Unlock()
	m.State.claim(m.fleet.Inventory.Cluster.Name, m.Host.Name)
	data := m.State.take()
	if data == nil {
		return nil
	}
	err := m.WriteFile(batch.With(ctx, nil), stateWrite(data))
	if err != nil {
		m.State.touch()
	}
	return err
}

func stateWrite(data []byte) FileWrite {
	return FileWrite{
		Label:   "write " + fact.StatePath,
		Path:    fact.StatePath,
		Content: data,
		Own:     resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"},
		// No digest check is needed, because this process holds the lock. Either it has read the
		// existing file, or the file is lost.
		AnyBefore: true,
	}
}

// recordWith is like Flush, for records that are valid only if the script that writes them
// succeeds.
func (m *Machine) recordWith(records map[resource.ID]fact.Record, write func(state FileWrite) (ok bool)) {
	m.State.writing.Lock()
	defer m.State.writing.Unlock()
	m.State.claim(m.fleet.Inventory.Cluster.Name, m.Host.Name)
	next, changes := m.State.with(records)
	if write(stateWrite(next.Format())) {
		m.State.recorded(records, changes)
	}
}
