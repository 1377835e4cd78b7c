package render

import (
	"slices"
	"strings"
)

// Offline marks a document that compares two inventories, instead of an inventory and a cluster.
type Offline struct {
	Unknown        []string `json:"unknown"`                   // what the comparison can't know, as sentences
	ChangedSecrets []string `json:"changed_secrets,omitempty"` // the encrypted files that differ
	ChangedAddons  []string `json:"changed_addons,omitempty"`  // the add-ons that differ, and were not downloaded
	OldInvalid     bool     `json:"old_invalid,omitempty"`     // nothing was compared, because the old inventory has errors

	emptyHosts bool
}

const offlineTitle = "compared without the cluster, so this can't be applied"

// NewOffline describes a comparison.
func NewOffline(changedSecrets, changedAddons []string) *Offline {
	o := &Offline{ChangedSecrets: changedSecrets, ChangedAddons: changedAddons, Unknown: []string{
		"It assumes healthy Debian hosts. Not known: drift, workloads, secrets, Helm's lookup, and what the API server would refuse.",
	}}
	o.Add("Add-ons change, but were not downloaded, so their objects are not shown", changedAddons)
	o.Add("Secret files changed, and may have more effects than shown", changedSecrets)
	return o
}

// AssumeEmptyHosts replaces the assumptions of NewOffline with those of an inventory's first
// installation. Text then prints an overview.
func (o *Offline) AssumeEmptyHosts(file string) {
	o.emptyHosts = true
	o.Unknown = slices.Replace(o.Unknown, 0, 1, "This is the first installation of "+file+", on empty Debian hosts.",
		"Not known: the results of the preflight checks, secrets, and the digests of downloads.")
}

// Add appends a sentence about some names, if there are any.
func (o *Offline) Add(text string, names []string) {
	if len(names) > 0 {
		o.Unknown = append(o.Unknown, text+": "+strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")+".")
	}
}

func (t *text) offline() {
	if t.doc.Offline == nil {
		return
	}
	t.line(span{bold, "# " + offlineTitle})
	for _, line := range t.doc.Offline.Unknown {
		t.hanging(plain, "  ", "  ", line)
	}
	t.line()
}
