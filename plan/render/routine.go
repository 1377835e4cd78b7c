package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// withoutRoutine sums up the entries that only follow from the task, and returns the others.
func (t *text) withoutRoutine(entries []entry) []entry {
	if t.options.Verbose {
		return entries
	}
	return t.withoutRenewed(t.withoutRestored(t.withoutUninstalled(entries)))
}

// installedKinds are the resources that hold no data of the user, and that an apply can install again.
var installedKinds = []resource.Kind{
	resource.KindUnit, resource.KindStaticPod, resource.KindFile, resource.KindBlock, resource.KindAuthorityFile, resource.KindCertificate,
	resource.KindRotatedCertificate, resource.KindArtifact, resource.KindImage, resource.KindFirewallRule, resource.KindRoute, resource.KindStaticRoutes, resource.KindLink,
}

// withoutInstalled sums up what every host gets when it joins a cluster, and returns the other entries.
func (doc *Document) withoutInstalled(entries []entry) (rest []entry, routine string) {
	if len(entries) == 0 || !doc.host(entries[0].Host).New || doc.FirstInstallation() || doc.hasSettings() {
		return entries, ""
	}
	var services []string
	rest = slices.DeleteFunc(slices.Clone(entries), func(e entry) bool {
		routine := e.Block != model.BlockStep && !e.RevertsItself && (&text{}).folds(e.Change)
		if routine && (e.ID.Kind() == resource.KindUnit || e.ID.Kind() == resource.KindStaticPod) {
			services = append(services, e.Name)
		}
		return routine
	})
	others := len(entries) - len(rest) - len(services)
	if others < worthFolding {
		return entries, ""
	}
	return rest, strings.Join(append(services, fmt.Sprintf("%d new packages, files, images and settings (-verbose lists them)", others)), ", ")
}

// withoutUninstalled counts what a host loses when it is removed or reset, and returns the other entries.
func (t *text) withoutUninstalled(entries []entry) []entry {
	if !slices.ContainsFunc(entries, func(e entry) bool { return e.ID.Kind() == resource.KindReset || t.doc.host(e.Host).Leaves }) {
		return entries
	}
	var services []string
	rest := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool {
		routine := e.Action == resource.Delete && slices.Contains(installedKinds, e.ID.Kind())
		if routine && (e.ID.Kind() == resource.KindUnit || e.ID.Kind() == resource.KindStaticPod) {
			services = append(services, e.Name)
		}
		return routine
	})
	others := len(entries) - len(rest) - len(services)
	if others < worthFolding {
		return entries
	}
	t.hanging(red, "  - ", spaces(bodyIndent), strings.Join(append(services, fmt.Sprintf("%d installed files, images and network rules (-verbose lists them)", others)), ", "))
	return rest
}

// withoutRestored counts the objects and health checks of a restore, which has all of them.
func (t *text) withoutRestored(entries []entry) []entry {
	if !slices.ContainsFunc(entries, func(e entry) bool { return e.ID.Kind() == resource.KindRestoredObjects }) {
		return entries
	}
	rest := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.gate != nil || e.Action == resource.Deferred })
	if len(entries)-len(rest) < worthFolding {
		return entries
	}
	t.hanging(cyan, "  ? ", spaces(bodyIndent), "the inventory's nodes, objects and add-ons are applied to the restored cluster, and checked (-verbose lists them)")
	return rest
}

// withoutRenewed counts the certificates that change only because the user asks for their renewal.
func (t *text) withoutRenewed(entries []entry) []entry {
	rest := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return slices.Equal(e.Reasons, []resource.Reason{resource.RenewedOnRequest}) })
	if len(rest) == len(entries) {
		return entries
	}
	t.hanging(magenta, "  ± ", spaces(bodyIndent), english.Count(len(entries)-len(rest), "certificate")+" "+resource.RenewedOnRequest.Text+" (-verbose lists them)")
	for i := range rest {
		if rest[i].restartsPod() { // a renewal changes only the digest of its inputs
			rest[i].Text = nil
		}
	}
	return rest
}
