package fact

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"
)

// StatePath is the file on each host that records the resources that kinstall manages there.
const StatePath = "/var/lib/kinstall/state.json"

// HistoryPath is the file in which control-plane hosts record who applied which settings, and when.
// The history is not part of the state file, because that file is rewritten many times during an
// apply.
const HistoryPath = "/var/lib/kinstall/history.json.gz"

// StateVersion is the current version of the state file format.
const StateVersion = 1

// State is the content of a host's state file, which lists the resources that kinstall last wrote
// there. It holds digests, never file content. kinstall uses it:
//   - to distinguish changes on the host from changes in the inventory;
//   - to find resources that are no longer in the plan;
//   - to complete pending restarts after a crash.
//
// If the state file is lost, kinstall can still compare the host with the plan.
type State struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	// Host is the inventory host that the machine was installed as. It is empty if an earlier
	// version wrote the state, and after the host was removed.
	Host      string             `json:"host,omitempty"`
	Resources map[string]*Record `json:"resources"`
	// Imported is set on a host that kinstall takes over from kubeadm, until the takeover is
	// finalized or rolled back. It holds the settings that kubeadm's saved files depend on.
	Imported map[string]string `json:"imported,omitempty"`
}

// KubeadmDigest is the Record.Digest of a service that still runs as kubeadm configured it.
const KubeadmDigest = "kubeadm"

// RunByKubeadm reports whether a service on an imported host has not been taken over yet.
func (s State) RunByKubeadm(resource string) bool {
	record := s.Resources[resource]
	return record != nil && record.Digest == KubeadmDigest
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
	// Digest identifies the desired state that kinstall last wrote. Each type of resource chooses
	// its own format.
	Digest string `json:"digest,omitempty"`
	// Version is the installed version of an artifact, without the leading "v". For a control-plane
	// host, it is the version from before a downgrade of Kubernetes, or "".
	Version string `json:"version,omitempty"`
	// Files maps each path of the resource to the hex SHA-256 of the content written there.
	Files map[string]string `json:"files,omitempty"`
	// The meaning of Content depends on the resource. For a container image, it is the Image.Digest
	// that the runtime reported right after the import, or "" if that is unknown. For a Helm
	// release, it is the release's fingerprint. For a Job that deletes itself, it is the digest of
	// the Job's manifest. For an add-on, it is the stage of its handover. For a certificate, it is
	// the digest of the public key.
	Content string `json:"content,omitempty"`
	// Inputs is set for units and static pods. An input is a resource that the service reads, such
	// as a configuration file. The map holds each input's digest at the service's last successful
	// start, by resource ID.
	Inputs map[string]string `json:"inputs,omitempty"`
	// The field Started is set for systemd units. It is the value of Unit.Started at the unit's
	// last successful start, so it identifies the process that read the files listed in the field
	// Inputs.
	Started string `json:"started,omitempty"`
	// The field Unproven is true from the start of a service until it passes its health check. If
	// an apply is interrupted in between, the next apply runs the check.
	Unproven bool `json:"unproven,omitempty"`
	// Network is set for the add-on that provides the pod network.
	Network bool `json:"network,omitempty"`
	// Ranges is set for static routes. It lists network prefixes that together cover the
	// destinations of the installed routes, and no other addresses.
	Ranges []string `json:"ranges,omitempty"`
	// Host is set for resources of the type "host". It holds the host's SSH settings, so that
	// kinstall can still connect after the host is removed from the inventory.
	Host *HostRecord `json:"host,omitempty"`
	// Addon is set for Kubernetes objects and Helm releases. It names the add-on that the resource
	// belongs to. Earlier versions of kinstall did not record it.
	Addon string `json:"addon,omitempty"`
	// After, Images and Timeout are set for add-ons, because their removal needs these settings when
	// the addon block is gone. After includes the indirect dependencies.
	Images  []string      `json:"images,omitempty"`
	After   []string      `json:"after,omitempty"`
	Timeout time.Duration `json:"timeout,omitempty"`
}

// HostRecord holds the settings that kinstall needs to connect to a host, except credentials. It is
// stored in the state files of the control-plane nodes.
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

// Equal reports whether both records would be serialized identically. A nil map or slice therefore
// equals an empty one.
func (r Record) Equal(other Record) bool {
	return r.Digest == other.Digest && r.Content == other.Content && r.Version == other.Version && r.Started == other.Started && r.Unproven == other.Unproven && r.Network == other.Network && r.Addon == other.Addon &&
		slices.Equal(r.After, other.After) && slices.Equal(r.Images, other.Images) && r.Timeout == other.Timeout && slices.Equal(r.Ranges, other.Ranges) && r.Host.equal(other.Host) &&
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
	if state.Resources == nil { // the JSON had "resources": null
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
