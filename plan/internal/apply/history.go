package apply

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/history"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/keyring"
)

// keepsHistory reports whether a host stores the apply history. The hosts that ControlPlane returns
// store it. If there are none, the first three hosts of the inventory store it.
func keepsHistory(p *model.Index, h inventory.Host) bool {
	switch x := p; {
	case p.Fingerprints == nil:
		return false
	case len(x.ControlPlane) > 0:
		return h.Has(inventory.RoleMaster)
	case x.HasEtcd:
		return h.Has(inventory.RoleEtcd)
	default:
		return x.Positions[h.Name] < 3
	}
}

func historyQueries(p *model.Index, h inventory.Host) []fact.Query {
	if !keepsHistory(p, h) {
		return nil
	}
	return []fact.Query{{Kind: fact.KindFile, Name: fact.HistoryPath, Content: true}}
}

// storedHistory is the apply history as found on the observed hosts.
type storedHistory struct {
	log       history.Log // the newest copy
	installed []string    // installed hosts of this cluster that are supposed to store a copy
	fresh     []string    // hosts that are not installed yet, and will store a copy after this apply
	inSync    bool        // all installed hosts have the newest copy
	err       error       // why a copy is unreadable; nil if another copy is readable
}

func (d *Delta) storedHistory() storedHistory {
	inv := d.Plan.Inventory
	s := storedHistory{log: history.Log{Cluster: inv.Cluster.Name}}
	copies := map[string]bool{}
	for _, h := range inv.Hosts {
		facts, reached := d.Observed.Learnt(h.Name)
		if !reached || !keepsHistory(d.Plan, h) {
			continue
		}
		if state := facts.Host.State; state.Cluster != inv.Cluster.Name || len(state.Resources) == 0 {
			if d.Plan.Covers(h.Name) {
				s.fresh = append(s.fresh, h.Name)
			}
			continue
		}
		s.installed = append(s.installed, h.Name)
		file, _ := facts.File(fact.HistoryPath) // historyQueries asked for it
		copies[file.SHA256] = true
		if !file.Exists {
			continue
		}
		log, err := history.Parse(file.Content)
		if file.ContentLeftOut {
			err = errors.New("it is too large")
		}
		if err != nil {
			s.err = fmt.Errorf("%s on %s can't be read: %w", fact.HistoryPath, h.Name, err)
		} else if log.Cluster == inv.Cluster.Name && log.Serial > s.log.Serial {
			s.log = log
		}
	}
	if s.log.Serial > 0 {
		s.err = nil
	}
	s.inSync = len(copies) == 1 && s.log.Serial > 0
	return s
}

// History describes the earlier applies that the hosts have recorded.
type History struct {
	Last *history.Apply // nil if none is recorded
	// Undone lists the changes of earlier applies that this delta would undo. If there
	// are any, the inventory is outdated, or the user reverted it on purpose.
	Undone []history.Undo
	Err    error // why the history is unknown
}

// Outdated reports whether the delta undoes an apply that the inventory is not derived from.
func (h History) Outdated() bool {
	return slices.ContainsFunc(h.Undone, func(u history.Undo) bool { return !u.Deliberate })
}

// History compares the inventory with the applies that the hosts have recorded.
func (d *Delta) History() History {
	s := d.storedHistory()
	if len(s.log.Applies) == 0 {
		return History{Err: s.err}
	}
	h := History{Last: &s.log.Applies[len(s.log.Applies)-1]}
	if d.Summary().Changes()+len(d.Later)+len(d.Problems) == 0 {
		return h
	}
	h.Undone = slices.DeleteFunc(s.log.Undone(d.Plan.Fingerprints, d.Observed.Checkout), func(u history.Undo) bool {
		host := hostOfSetting(u.Setting)
		named := slices.ContainsFunc(d.Leaving, func(l model.Departure) bool { return l.Name == host && l.Block != nil })
		return named || d.leavesOut(host)
	})
	return h
}

// AppliedSettings returns the fingerprints of the last complete apply, or nil if none is recorded. The
// settings of the hosts that the delta leaves out count as applied.
func (d *Delta) AppliedSettings() map[string]string {
	log := d.storedHistory().log
	if log.Settings == nil {
		return nil
	}
	for i := len(log.Applies) - 1; i >= 0 && log.Applies[i].Partial; i-- {
		for _, c := range log.Applies[i].Changes {
			if log.Settings[c.Setting] = c.Before; c.Before == "" {
				maps.DeleteFunc(log.Settings, func(setting, _ string) bool { return strings.HasPrefix(setting+".", c.Setting+".") })
			}
		}
	}
	maps.DeleteFunc(log.Settings, func(setting, _ string) bool { return d.leavesOut(hostOfSetting(setting)) })
	for setting, value := range d.Plan.Fingerprints {
		if d.leavesOut(hostOfSetting(setting)) {
			log.Settings[setting] = value
		}
	}
	return log.Settings
}

// HandedOver reports whether the inventory or the history shows that an add-on was left to another owner.
func (d *Delta) HandedOver() bool {
	log := d.storedHistory().log
	settings := slices.AppendSeq(slices.Collect(maps.Keys(log.Settings)), maps.Keys(d.Plan.Fingerprints))
	for _, a := range log.Applies {
		for _, c := range a.Changes {
			settings = append(settings, c.Setting)
		}
	}
	return slices.ContainsFunc(settings, func(s string) bool { return strings.HasPrefix(s, "removed ") || strings.HasSuffix(s, ".install_once") })
}

// hostOfSetting returns the name of the host block that contains a setting, or "".
func hostOfSetting(setting string) string {
	rest, ok := strings.CutPrefix(setting, "host ")
	if !ok {
		return ""
	}
	quoted, _ := strconv.QuotedPrefix(rest) // "" if the stored setting is malformed
	return strings.Trim(quoted, `"`)
}

// leavesOut reports whether -limit or -skip-unreachable excludes a host from the delta.
func (d *Delta) leavesOut(host string) bool {
	return host != "" && (d.Plan.Limited && !d.Plan.Covers(host) || d.Plan.SkipsUnreachable && d.Unreachable[host] != nil)
}

// A Run identifies one execution of a delta.
type Run struct {
	By        string // "anna@laptop"
	Time      time.Time
	Inventory string // absolute path of the inventory file
}

// HistoryFile is the new content of fact.HistoryPath and the hosts to write it to.
type HistoryFile struct {
	Hosts   []string // none if there is nothing to record
	Content []byte
}

// HistoryAtStart returns the history file to write before the first step runs. Writing it this
// early ensures that the apply is recorded even if kinstall is killed.
func (d *Delta) HistoryAtStart(run Run) HistoryFile {
	s := d.storedHistory()
	if d.Summary().Changes() == 0 || len(s.installed) == 0 {
		return HistoryFile{}
	}
	return HistoryFile{s.installed, d.appendRun(s, run, false).Format()}
}

// HistoryOnSuccess returns the history file to write after all steps have succeeded. If the apply
// changed nothing, the result is empty, unless a host's history is missing, outdated or has
// different settings, lacks a commit that has these settings, or ends with a partial apply.
func (d *Delta) HistoryOnSuccess(run Run) HistoryFile {
	s := d.storedHistory()
	hosts := slices.Concat(s.installed, s.fresh)
	if len(hosts) == 0 {
		return HistoryFile{}
	}
	next := d.appendRun(s, run, true)
	completes := len(s.log.Applies) > 0 && s.log.Applies[len(s.log.Applies)-1].Partial && !next.Applies[len(next.Applies)-1].Partial
	if d.Summary().Changes() == 0 && !completes && s.inSync && maps.Equal(next.Settings, s.log.Settings) && !s.log.GainsCommit(d.Observed.Checkout) {
		return HistoryFile{}
	}
	next.Serial++ // a higher serial number makes this file newer than the file from HistoryAtStart
	return HistoryFile{hosts, next.Format()}
}

// appendRun returns the history with one more apply.
//
// The apply may undo a setting from an earlier apply, which suggests an outdated inventory. The
// history then keeps the earlier value until the setting has been undone on all hosts. Until then,
// every plan with this inventory repeats the warning.
func (d *Delta) appendRun(s storedHistory, run Run, succeeded bool) history.Log {
	complete := succeeded && !d.Plan.Limited && len(d.Unreachable) == 0 && !d.ReplacesData
	if s.log.Settings == nil && len(s.installed) > 0 {
		s.log.Settings = d.settingsBeforeHistory()
	}
	undone := map[string]bool{}
	for _, u := range s.log.Undone(d.Plan.Fingerprints, d.Observed.Checkout) {
		undone[u.Setting] = true
	}
	pending := func(setting string) bool {
		host := hostOfSetting(setting)
		done := complete || succeeded && d.Plan.Covers(host)
		return d.leavesOut(host) || undone[setting] && !done
	}
	return s.log.Append(history.Apply{By: run.By, Time: run.Time, Inventory: run.Inventory, Partial: !complete}, d.Plan.Fingerprints, d.Observed.Checkout, pending)
}

// settingsBeforeHistory estimates the current settings of a cluster that has no history, because an
// earlier version of kinstall installed it. The estimate is the inventory's settings without the
// hosts and the encryption that this delta adds. The history then records these two as changes, and
// can warn if a later apply undoes them. They are the most harmful changes to undo.
func (d *Delta) settingsBeforeHistory() map[string]string {
	added := map[string]bool{}
	for name, o := range d.Observed.Hosts {
		added[inventory.HostBlock(name)] = o.Err == nil && len(o.Facts.Host.State.Resources) == 0
	}
	holders, _ := keys.Holders(d.Plan, d.Observed)
	added["encryption"] = len(holders) > 0 && !slices.ContainsFunc(holders, func(h keyring.Holder) bool { return h.Exists })
	settings := maps.Clone(d.Plan.Fingerprints)
	maps.DeleteFunc(settings, func(setting, _ string) bool {
		return added[setting] || history.Inside(setting, func(block string) bool { return added[block] })
	})
	return settings
}
