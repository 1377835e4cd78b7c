package render

import (
	"fmt"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/history"
	"github.com/kinstall/kinstall/plan/inventory"
)

// History is the record of earlier applies that the hosts store.
type History struct {
	LastApply Apply `json:"last_apply"`
	// Undoes lists the changes of earlier applies that this plan would undo. It is empty unless
	// the inventory is outdated or a deliberate revert.
	Undoes []Undo `json:"undoes"`
	// Outdated is true if the inventory is not derived from the applies that it would undo. Apply
	// then requires -allow-revert, or a confirmation on the terminal.
	Outdated bool `json:"outdated,omitempty"`
}

// Apply is an earlier run of apply, rotate, restore or reset.
type Apply struct {
	By        string    `json:"by"` // USER@MACHINE
	Time      time.Time `json:"time"`
	Inventory string    `json:"inventory"`         // the inventory's path on that machine
	Partial   bool      `json:"partial,omitempty"` // the run failed, was interrupted or skipped hosts
}

// Undo is a setting that an earlier apply changed and this plan changes back.
type Undo struct {
	Setting string `json:"setting"`
	// Applied is the cluster's current value, absent if unset. It is "(set)" for a block, a
	// possible secret, and a long or free-form value.
	Applied string `json:"applied,omitempty"`
	// Planned is the value in this inventory, in the same form.
	Planned string `json:"planned,omitempty"`
	// Apply is the run that changed the setting.
	Apply Apply `json:"apply"`
}

const (
	outdatedTitle = "The cluster was last applied from a different inventory"
	outdatedHint  = "update this inventory (for example with `git pull`) and plan again. To undo these changes on purpose, apply with -allow-revert"
	revertHint    = "this inventory is derived from the one that was applied, so kinstall treats the plan as a deliberate revert"
	// shownUndoes is how many settings are listed without -verbose.
	shownUndoes = 20
)

func (doc *Document) addHistory(h plan.History) {
	if h.Err != nil {
		doc.Risks = append(doc.Risks, Risk{Kind: "history", Code: "history", Text: fmt.Sprintf("history: unknown whether this inventory is outdated: %v", h.Err)})
	}
	if h.Last == nil {
		return
	}
	applyOf := func(a history.Apply) Apply { return Apply{a.By, a.Time, a.Inventory, a.Partial} }
	doc.History = &History{LastApply: applyOf(*h.Last), Undoes: []Undo{}, Outdated: h.Outdated()}
	for _, u := range h.Undone {
		doc.History.Undoes = append(doc.History.Undoes, Undo{u.Setting, withoutDigest(u.Before), withoutDigest(u.After), applyOf(u.Apply)})
	}
}

// withoutDigest replaces a digest with the marker "(set)". A plan may be published, and a short
// secret can be guessed from its digest.
func withoutDigest(fingerprint string) string {
	if strings.HasPrefix(fingerprint, inventory.DigestPrefix) {
		return inventory.Present
	}
	return fingerprint
}

func (h *History) hint() string {
	if h.Outdated {
		return outdatedHint
	}
	return revertHint
}

func (doc *Document) undoes() bool { return doc.History != nil && len(doc.History.Undoes) > 0 }

func (a Apply) byAndWhen() string {
	return fmt.Sprintf("by %s at %s", a.By, a.Time.UTC().Format("2006-01-02 15:04 UTC"))
}

// lastApply describes who ran the last apply, when, and from which inventory. The caller prints the
// result after "last apply: ".
func (h *History) lastApply() string {
	text := h.LastApply.byAndWhen() + ", from " + h.LastApply.Inventory
	if h.LastApply.Partial {
		text += " (partial)"
	}
	return text
}

// undoLines returns one line for each setting that the plan would change back. The caller prints
// each line after "this plan undoes: ".
func (h *History) undoLines(all bool) []string {
	var lines []string
	for i, u := range h.Undoes {
		if i == shownUndoes && !all {
			return append(lines, fmt.Sprintf("%d more (-verbose lists them)", len(h.Undoes)-i))
		}
		line := u.Setting + ", changed " + u.Apply.byAndWhen()
		switch {
		case u.Applied == "":
			line = u.Setting + ", removed " + u.Apply.byAndWhen()
		case u.Planned == "" && !readable(u.Applied):
			line = u.Setting + ", added " + u.Apply.byAndWhen()
		case readable(u.Applied):
			line = fmt.Sprintf("%s = %s, set %s", u.Setting, u.Applied, u.Apply.byAndWhen())
		}
		if readable(u.Planned) {
			line += "; this inventory has " + u.Planned
		}
		lines = append(lines, line)
	}
	return lines
}

// The function readable reports whether the history stores a setting's actual value, which can be
// shown to the user. For other settings, the history stores only a digest or the marker "(set)".
func readable(fingerprint string) bool {
	return fingerprint != "" && fingerprint != inventory.Present && !strings.HasPrefix(fingerprint, inventory.DigestPrefix)
}

func (t *text) history() {
	if !t.doc.undoes() {
		return
	}
	t.undoList()
	t.hint(t.doc.History.hint())
	t.line()
}

func (t *text) undoList() {
	t.line(span{bold, "# " + outdatedTitle})
	t.hanging(plain, "  ", spaces(bodyIndent), "last apply: "+t.doc.History.lastApply())
	for _, line := range t.doc.History.undoLines(t.options.Verbose) {
		t.hanging(yellow, "  ", spaces(bodyIndent), "this plan undoes: "+line)
	}
}

// historyRemarks describes the last apply and the settings that the plan would change back, for the
// Markdown and HTML formats. The caller must escape the result.
func (doc *Document) historyRemarks(all bool) []pageRemark {
	if !doc.undoes() {
		return nil
	}
	remarks := []pageRemark{{Where: "last apply", Text: doc.History.lastApply()}}
	for _, line := range doc.History.undoLines(all) {
		remarks = append(remarks, pageRemark{Where: "this plan undoes", Text: line})
	}
	remarks[len(remarks)-1].Hint = doc.History.hint()
	return remarks
}
