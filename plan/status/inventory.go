package status

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/model"
)

// outdatedInventory reports an inventory that lacks a later apply, and the hosts that it omits.
func (j *judge) outdatedInventory() {
	for _, l := range j.Leaving {
		j.doc.Notes = append(j.doc.Notes, "the cluster's host "+l.Name+" is not in the inventory, and was not checked")
	}
	for _, u := range j.History().Undone {
		if !u.Deliberate && (len(j.doc.Unread) == 0 || !strings.HasPrefix(u.Setting, "addon ")) { // an unread add-on is left out
			j.find(Warning, "inventory-outdated", "", fmt.Sprintf("the inventory is outdated: it lacks the apply by %s of %s", u.Apply.By, u.Apply.Time.UTC().Format("2006-01-02 15:04 UTC")),
				"update it, for example with `git pull`; `kinstall plan "+j.file+"` shows the differences")
			return
		}
	}
}

// unreadInputs withholds the changes, because the placeholders cause some.
func (j *judge) unreadInputs() {
	if len(j.doc.Unread) == 0 {
		return
	}
	j.doc.Notes = append(j.doc.Notes, "can't read "+model.Enumerate(j.doc.Unread)+", so the cluster was not compared with the inventory; `kinstall plan` shows the cause")
	j.doc.Changes = 0
	for i := range j.doc.Hosts {
		j.doc.Hosts[i].Changes = 0
	}
}

// mayBeFromPlaceholder reports whether an unread input, and not the state of a host, may explain a problem.
func (j *judge) mayBeFromPlaceholder(p plan.Problem) bool {
	_, onHost := j.inventory.Host(p.Host)
	return len(j.doc.Unread) > 0 && (!onHost || p.Step != "" || strings.HasPrefix(p.Code, "encryption-"))
}
