// Package history logs which apply changed which inventory setting. It uses the log to find the
// changes that an outdated inventory would undo.
//
// The log is stored on hosts, and nothing is written to the inventory's directory. An outdated
// inventory is therefore recognized by its content: one of its settings has a value that an earlier
// apply replaced. A deliberate revert has the same content, but it is derived from the inventory of
// that apply.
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

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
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
	// Commit and Modified are those of the apply's fact.Checkout.
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"`
	// Partial is set if the apply failed, was interrupted or left hosts out.
	Partial bool `json:"partial,omitempty"`
	// Outdated is set if the apply's inventory undid earlier changes.
	Outdated bool     `json:"outdated,omitempty"`
	Changes  []Change `json:"changes,omitempty"`
}

// precedes reports whether the checkout is certainly derived from the inventory of the apply.
func (a Apply) precedes(c fact.Checkout) bool {
	editedInPlace := a.By == c.By && a.Inventory == c.Inventory && c.Edited.After(a.Time)
	switch {
	case a.Commit == "":
		// With git, the path proves nothing: a CI runner checks out every commit to the same path.
		return editedInPlace && c.Commit == ""
	case a.Modified: // no commit has the inventory that was applied
		return editedInPlace && (a.Commit == c.Commit || c.Ancestors[a.Commit])
	}
	return c.Ancestors[a.Commit] || a.Commit == c.Commit && c.Modified
}

// missingFrom reports whether git shows that the checkout lacks the commit of the apply.
func (a Apply) missingFrom(c fact.Checkout) bool {
	return a.Commit != "" && c.Commit != "" && a.Commit != c.Commit && !c.Ancestors[a.Commit]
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
	// Deliberate is true if the inventory is derived from one that had the change.
	Deliberate bool
}

// Undone returns the recorded changes that an inventory with these settings would undo, sorted
// by setting.
func (l Log) Undone(settings map[string]string, from fact.Checkout) []Undo {
	changedBy := map[string]int{}
	for i := l.firstMissed(settings, from); i < len(l.Applies); i++ {
		for _, c := range l.Applies[i].Changes {
			changedBy[c.Setting] = i
		}
	}
	var undone []Undo
	for _, c := range compare(l.Settings, settings) {
		if i, ok := changedBy[c.Setting]; ok {
			// A later apply had the change too, unless its inventory was outdated.
			seenLater := slices.ContainsFunc(l.Applies[i+1:], func(a Apply) bool { return !a.Outdated && a.precedes(from) })
			undone = append(undone, Undo{c, l.Applies[i], l.Applies[i].precedes(from) || seenLater})
		}
	}
	return undone
}

// firstMissed returns the index of the oldest apply that an inventory has missed, or len(l.Applies)
// if there is none. An inventory has missed an apply if it still has a value that the apply
// replaced.
//
// There is one exception. If the inventory has a value that a later apply introduced, it counts as
// derived from that later apply's inventory, unless git shows otherwise. Its author has then seen
// all earlier applies, so reverting their changes is deliberate.
func (l Log) firstMissed(settings map[string]string, from fact.Checkout) int {
	missed := len(l.Applies)
	seen := map[[2]string]bool{}
	for i, apply := range l.Applies {
		setsBack, descends := false, false
		for _, c := range apply.Changes {
			own := settings[c.Setting]
			setsBack = setsBack || own == c.Before && own != l.Settings[c.Setting]
			// Earlier versions of kinstall did not record the values of secrets. The first apply of
			// this version records them as changes, although it does not introduce them.
			recorded := inventory.IsSecretFingerprint(c.After) || c.Before == inventory.Present && c.After != ""
			descends = descends || own == c.After && !recorded && !seen[[2]string{c.Setting, c.After}]
			seen[[2]string{c.Setting, c.Before}] = true
		}
		switch {
		case setsBack:
			missed = min(missed, i)
		case descends && !apply.Outdated && !apply.missingFrom(from):
			missed = len(l.Applies)
		}
	}
	return missed
}

// GainsCommit reports whether the checkout is committed, and is not known to descend from the
// inventory of the last apply. That happens after an apply from uncommitted files or a squashed
// branch. Recording the checkout's commit lets a later `git revert` count as deliberate.
func (l Log) GainsCommit(c fact.Checkout) bool {
	if len(l.Applies) == 0 || c.Commit == "" || c.Modified {
		return false
	}
	last := l.Applies[len(l.Applies)-1]
	return last.Commit == "" || last.Modified || last.missingFrom(c)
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
func (l Log) Append(apply Apply, settings map[string]string, from fact.Checkout, pending func(setting string) bool) Log {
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
	apply.Commit, apply.Modified = from.Commit, from.Modified
	apply.Outdated, apply.Changes = len(l.Undone(settings, from)) > 0, compare(l.Settings, next.Settings)
	// An apply that changed no setting is kept only while it is the most recent, or the most recent
	// complete one. An interrupted revert needs the commit of the complete one to resume.
	next.Applies = slices.DeleteFunc(slices.Clone(l.Applies), func(a Apply) bool { return len(a.Changes) == 0 && (a.Partial || !apply.Partial) })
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
