// Package history logs which apply changed which inventory setting. It uses the log to find the
// changes that an outdated inventory would undo.
//
// The log is stored on hosts, and nothing is written to the inventory's directory. An outdated
// inventory is therefore recognized only by its content: one of its settings has a value that an
// earlier apply replaced.
package history

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

const (
	version    = 1
	maxApplies = 100
	// maxFileSize limits the compressed log. It is half the size of the largest file that kinstall
	// reads from a host.
	maxFileSize = 256 << 10
	// maxJSONSize limits the decompressed log, because a compromised host could return a file that
	// expands without bounds.
	maxJSONSize = 16 << 20
)

// Log is the content of the history file. Its zero value is an empty log.
type Log struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	// Serial increases with each write. If hosts have different copies of the log, the highest
	// Serial identifies the newest copy without relying on clocks.
	Serial  int     `json:"serial"`
	Applies []Apply `json:"applies"` // the oldest first
	// Settings maps each inventory setting to the fingerprint of its current value. See
	// inventory.Fingerprints.
	Settings map[string]string `json:"settings"`
}

// Apply is one run that changed the cluster.
type Apply struct {
	By        string    `json:"by"`
	Time      time.Time `json:"time"`
	Inventory string    `json:"inventory"` // the inventory's path on the machine that ran the apply
	// Partial is set if the apply failed, was interrupted or left hosts out.
	Partial bool `json:"partial,omitempty"`
	// Outdated is set if the apply's inventory undid earlier changes.
	Outdated bool     `json:"outdated,omitempty"`
	Changes  []Change `json:"changes,omitempty"`
}

// Change is a setting's fingerprint before and after an apply. An empty fingerprint means unset.
type Change struct {
	Setting string `json:"setting"`
	Before  string `json:"before,omitempty"`
	After   string `json:"after,omitempty"`
}

// Undo pairs a change that an inventory would make with the earlier apply that this change would
// revert.
type Undo struct {
	Change
	Apply Apply
}

// Undone returns the recorded changes that an inventory with these settings would undo, sorted
// by setting.
func (l Log) Undone(settings map[string]string) []Undo {
	changedBy := map[string]Apply{}
	for _, apply := range l.Applies[l.firstMissed(settings):] {
		for _, c := range apply.Changes {
			changedBy[c.Setting] = apply
		}
	}
	var undone []Undo
	for _, c := range compare(l.Settings, settings) {
		if apply, ok := changedBy[c.Setting]; ok {
			undone = append(undone, Undo{c, apply})
		}
	}
	return undone
}

// firstMissed returns the index of the oldest apply that an inventory has missed, or len(l.Applies)
// if there is none. An inventory has missed an apply if it still has a value that the apply
// replaced.
//
// There is one exception. If the inventory has a value that a later apply introduced, it must be
// derived from that later apply's inventory. Its author has then seen all earlier applies, so
// reverting their changes is deliberate.
func (l Log) firstMissed(settings map[string]string) int {
	missed := len(l.Applies)
	seen := map[[2]string]bool{}
	for i, apply := range l.Applies {
		setsBack, descends := false, false
		for _, c := range apply.Changes {
			own := settings[c.Setting]
			setsBack = setsBack || own == c.Before && own != l.Settings[c.Setting]
			descends = descends || own == c.After && !seen[[2]string{c.Setting, c.After}]
			seen[[2]string{c.Setting, c.Before}] = true
		}
		switch {
		case setsBack:
			missed = min(missed, i)
		case descends && !apply.Outdated:
			missed = len(l.Applies)
		}
	}
	return missed
}

// compare returns the settings that differ, sorted by name. An added or removed inventory block
// counts as one change, so the settings inside it are not listed.
func compare(before, after map[string]string) []Change {
	differing := map[string]bool{}
	for _, settings := range []map[string]string{before, after} {
		for setting := range settings {
			if before[setting] != after[setting] {
				differing[setting] = true
			}
		}
	}
	var changes []Change
	for _, setting := range slices.Sorted(maps.Keys(differing)) {
		if !Inside(setting, func(block string) bool { return (before[block] == "") != (after[block] == "") }) {
			changes = append(changes, Change{setting, before[setting], after[setting]})
		}
	}
	return changes
}

// Inside reports whether a setting is nested in a block for which the given function returns true.
func Inside(setting string, matches func(block string) bool) bool {
	for i := range len(setting) {
		if setting[i] == '.' && matches(setting[:i]) {
			return true
		}
	}
	return false
}

// Append returns a copy of the log with one more apply and with that apply's settings. If the
// pending function returns true for a setting, its new value has not taken effect yet. Such a
// setting, and the settings nested in it, keep their previous values in the log.
func (l Log) Append(apply Apply, settings map[string]string, pending func(setting string) bool) Log {
	next := Log{Version: version, Cluster: l.Cluster, Serial: l.Serial + 1, Settings: map[string]string{}}
	if l.Settings == nil {
		l.Settings = settings
	}
	for setting, value := range settings {
		if !pending(setting) && !Inside(setting, pending) {
			next.Settings[setting] = value
		}
	}
	for setting, value := range l.Settings {
		if pending(setting) || Inside(setting, pending) {
			next.Settings[setting] = value
		}
	}
	apply.Outdated, apply.Changes = len(l.Undone(settings)) > 0, compare(l.Settings, next.Settings)
	// An apply that changed no setting is kept only while it is the most recent.
	next.Applies = slices.DeleteFunc(slices.Clone(l.Applies), func(a Apply) bool { return len(a.Changes) == 0 })
	next.Applies = append(next.Applies[max(0, len(next.Applies)+1-maxApplies):], apply)
	return next
}

// Format encodes the log as gzip-compressed JSON. It drops the oldest applies if the file would
// be too large.
func (l Log) Format() []byte {
	for {
		text, err := json.MarshalIndent(l, "", " ")
		if err != nil {
			panic(err) // strings, numbers and valid times always encode
		}
		var file bytes.Buffer
		w := gzip.NewWriter(&file)
		_, _ = w.Write(text) // writing to a buffer can't fail
		_ = w.Close()
		if file.Len() <= maxFileSize && len(text) <= maxJSONSize || len(l.Applies) <= 1 {
			return file.Bytes()
		}
		l.Applies = l.Applies[len(l.Applies)/2:]
	}
}

// Parse decodes the output of Format.
func Parse(file []byte) (Log, error) {
	r, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		return Log{}, err
	}
	var l Log
	if err := json.NewDecoder(io.LimitReader(r, maxJSONSize)).Decode(&l); err != nil {
		return Log{}, err
	}
	if l.Version != version {
		return Log{}, fmt.Errorf("it has version %d, and this kinstall reads version %d", l.Version, version)
	}
	for _, apply := range l.Applies {
		if _, err := apply.Time.MarshalJSON(); err != nil {
			// Go parses some timestamps that it can't encode again. They would make Format panic.
			return Log{}, err
		}
	}
	return l, nil
}
