package apply

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// CodeRenewalPostponed is the code of the finding that certificates can't be renewed while hosts
// are unreachable.
const CodeRenewalPostponed = "renewal-postponed"

// postponedRenewals returns a finding with the time of the outage, if certificates that are due for
// renewal are among the postponed changes.
func (d *Delta) postponedRenewals() []model.HealthFinding {
	var expiries []time.Time
	requested := false
	for _, l := range d.Later {
		c, ok := l.Item.Step.Resource.(resource.Certificate)
		if !ok || !slices.ContainsFunc(l.Item.Change.Reasons, func(r resource.Reason) bool { return r.Cause == resource.Expiry }) {
			continue
		}
		requested = requested || slices.Contains(l.Item.Change.Reasons, resource.RenewedOnRequest)
		file, _ := d.Observed.Facts(l.Item.Step.Host).File(c.Path)
		if certificate, err := resource.ParseCertificate(file.Content); err == nil {
			expiries = append(expiries, certificate.NotAfter)
		}
	}
	if len(expiries) == 0 {
		return nil
	}
	missing := d.Skipped()
	finding := model.HealthFinding{
		Code: CodeRenewalPostponed, Host: model.Cluster,
		Summary: fmt.Sprintf("%s can't be renewed without %s: the outage begins at %s", english.Count(len(expiries), "certificate"),
			model.Enumerate(missing), slices.MinFunc(expiries, time.Time.Compare).UTC().Format("2006-01-02 15:04 MST")),
		Hint: fmt.Sprintf("make %s reachable, and apply. If a machine is permanently lost, remove its host block and run `kinstall apply %s -forget %s` before that time",
			model.Enumerate(missing), model.ShellWord(d.Plan.Inventory.Path), strings.Join(missing, ",")),
	}
	if requested {
		finding.Summary = fmt.Sprintf("%s can't be renewed without %s", english.Count(len(expiries), "certificate"), model.Enumerate(missing))
		finding.Hint = fmt.Sprintf("make %s reachable, and apply with -renew-now again. An ordinary apply renews only the certificates that are due", model.Enumerate(missing))
	}
	return []model.HealthFinding{finding}
}
