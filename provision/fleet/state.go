package fleet

import (
	"context"
	"maps"
	"sync"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
)

// StateKeeper holds the content of one host's state file in memory during a run. Steps update it,
// and Machine.Flush writes all pending updates to the host together. If two flushes overlap, the
// second waits and then writes any updates that are still pending.
type StateKeeper struct {
	mu    sync.Mutex
	state fact.State
	// These two counters show whether the state must be written. The first counts all modifications
	// of the state. The second is the value that the first had at the last write.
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

// The method claim stores the cluster name and the host name in the state, to identify the machine.
// If kinstall manages no resources on the machine, the host name is cleared, so that the machine
// can be reused under another name.
func (k *StateKeeper) claim(cluster, host string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.state.Resources) == 0 {
		cluster, host, k.state.Imported = k.state.Cluster, "", nil
	}
	if k.state.Cluster != cluster || k.state.Host != host {
		k.state.Cluster, k.state.Host = cluster, host
		k.changes++
	}
}

// Put adds or replaces a resource's record in the state.
func (k *StateKeeper) Put(id resource.ID, record fact.Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.set(id, record)
}

func (k *StateKeeper) set(id resource.ID, record fact.Record) {
	if old := k.state.Resources[string(id)]; old != nil && old.Equal(record) {
		return
	}
	if k.state.Resources == nil { // Load was not called, or the host has no records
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

// EndImport removes the mark of a host that was taken over from kubeadm.
func (k *StateKeeper) EndImport() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state.Imported = nil
	k.changes++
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

// take returns the content for the state file and marks the state as written. It returns nil if
// nothing has changed since the last write.
func (k *StateKeeper) take() []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.written == k.changes {
		return nil
	}
	k.written = k.changes
	return k.state.Format()
}

// The method "with" returns a copy of the state that includes the given records, and leaves the
// state itself unchanged. It also returns the state's modification count, which the caller later
// passes to StateKeeper.recorded.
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

// The method recorded adds records to the state in memory, after a script has written them to the
// host. Pass the records and the modification count from the earlier call of StateKeeper.with. If
// nothing else has changed since that call, the state is marked as written.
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
		// The file's current digest need not be checked. No other run can have changed the file,
		// because this process holds the lock. The state in memory was read from the file, unless
		// the file was missing.
		AnyBefore: true,
	}
}

// recordWith lets a step's own script write the state file, including the given records. The write
// callback runs that script. The records are added to the state in memory only if the callback
// reports success.
func (m *Machine) recordWith(records map[resource.ID]fact.Record, write func(state FileWrite) (ok bool)) {
	m.State.writing.Lock()
	defer m.State.writing.Unlock()
	m.State.claim(m.fleet.Inventory.Cluster.Name, m.Host.Name)
	next, changes := m.State.with(records)
	if write(stateWrite(next.Format())) {
		m.State.recorded(records, changes)
	}
}
