package fact

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// StatePath is the file on each host that records the resources that kinstall manages there.
const StatePath = "/var/lib/kinstall/state.json"

// HistoryPath is where control-plane hosts record who applied which settings, and when. It is
// separate from the state, which is rewritten many times during an apply.
const HistoryPath = "/var/lib/kinstall/history.json.gz"

// StateVersion is the current version of the state file format.
const StateVersion = 1

// State is a host's record of the resources that kinstall last wrote. kinstall uses it to
// distinguish drift from inventory changes, to find resources that left the plan, and to complete
// restarts after a crash. It holds digests, never file content. If the state is lost, the host is
// still compared with the plan.
type State struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	// Host is the inventory host that the machine was installed as. It is empty if an earlier
	// version wrote the state, and after the host was removed.
	Host      string             `json:"host,omitempty"`
	Resources map[string]*Record `json:"resources"`
}

// Record returns the record of a resource, and false if there is none.
func (s State) Record(resource string) (Record, bool) {
	if record := s.Resources[resource]; record != nil {
		return *record, true
	}
	return Record{}, false
}

// Record is the stored state of one resource.
type Record struct {
	// Digest identifies the desired state that was last written. Its format depends on the resource
	// kind.
	Digest string `json:"digest,omitempty"`
	// Version (artifacts) is the installed version, without the leading "v".
	Version string `json:"version,omitempty"`
	// Files maps each path of the resource to the hex SHA-256 of the content written there.
	Files map[string]string `json:"files,omitempty"`
	// Content (images) is the runtime's Image.Digest right after the import, or "" if unknown.
	Content string `json:"content,omitempty"`
	// Inputs (units, static pods) maps each input's resource ID to its digest at the last
	// successful start.
	Inputs map[string]string `json:"inputs,omitempty"`
	// Started (units) is the value of Unit.Started at the last successful start. It identifies the
	// process that read the inputs recorded in the field Inputs.
	Started string `json:"started,omitempty"`
	// Unproven is true from the start of a service until it passes its health check. If an apply is
	// interrupted in between, the next apply runs the check.
	Unproven bool `json:"unproven,omitempty"`
	// Ranges (static routes) are prefixes that cover exactly the destinations of the installed
	// routes.
	Ranges []string `json:"ranges,omitempty"`
	// Host (hosts) holds the connection settings, for use after the host is removed from the
	// inventory.
	Host *HostRecord `json:"host,omitempty"`
	// Addon (objects, releases) is the add-on that the resource belongs to. Earlier versions did
	// not record it.
	Addon string `json:"addon,omitempty"`
}

// HostRecord holds the settings that are needed to connect to a host again, except credentials.
// Control-plane nodes store it.
type HostRecord struct {
	Address    string   `json:"address"`
	SSHAddress string   `json:"ssh_address,omitempty"` // set if it differs from Address
	Port       int      `json:"port"`
	User       string   `json:"user"`
	Become     bool     `json:"become,omitempty"`
	HostKey    string   `json:"host_key,omitempty"` // its fingerprint, "SHA256:…"
	Roles      []string `json:"roles,omitempty"`    // sorted
}

// equal compares two records, either of which may be nil.
func (h *HostRecord) equal(other *HostRecord) bool {
	if h == nil || other == nil {
		return h == other
	}
	return h.Address == other.Address && h.SSHAddress == other.SSHAddress && h.Port == other.Port && h.User == other.User && h.Become == other.Become &&
		h.HostKey == other.HostKey && slices.Equal(h.Roles, other.Roles)
}

// Empty reports whether the record has nothing to store.
func (r Record) Empty() bool {
	return r.Digest == "" && r.Started == "" && r.Host == nil && len(r.Files)+len(r.Inputs)+len(r.Ranges) == 0
}

// Equal compares records as they are serialized, so nil and empty collections are equal.
func (r Record) Equal(other Record) bool {
	return r.Digest == other.Digest && r.Content == other.Content && r.Version == other.Version && r.Started == other.Started && r.Unproven == other.Unproven && r.Addon == other.Addon &&
		slices.Equal(r.Ranges, other.Ranges) && r.Host.equal(other.Host) &&
		maps.Equal(r.Files, other.Files) && maps.Equal(r.Inputs, other.Inputs)
}

// ParseState decodes a state file. Empty data yields the state of a new host.
func ParseState(data []byte) (State, error) {
	state := State{Version: StateVersion, Resources: map[string]*Record{}}
	if len(data) == 0 {
		return state, nil
	}
	if err := json.Unmarshal(data, &state); err != nil {
		return State{}, fmt.Errorf("%s: %w", StatePath, err)
	}
	if state.Version > StateVersion {
		return State{}, fmt.Errorf("%s: version %d was written by a newer kinstall (this one knows version %d)", StatePath, state.Version, StateVersion)
	}
	if state.Resources == nil { // "null"
		state.Resources = map[string]*Record{}
	}
	for name, record := range state.Resources {
		if record == nil {
			state.Resources[name] = new(Record)
		}
	}
	return state, nil
}

// Format encodes the state; equal states give equal bytes.
func (s State) Format() []byte {
	s.Version = StateVersion
	data, err := json.MarshalIndent(s, "", "  ") // maps are sorted by encoding/json
	if err != nil {
		panic(err) // plain strings and maps of strings always encode
	}
	return append(data, '\n')
}
