package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// The values of End.RenewedBy.
const (
	byApply    = "apply"
	byHost     = "host"
	byKubelet  = "kubelet"
	byOperator = "operator"
)

const day = 24 * time.Hour

// The method ends checks when the certificates expire. It groups them by who renews them (apply,
// the host, the kubelet or the user), and adds the next certificate to expire in each group to the document.
// It also reports certificates that are due for renewal.
func (j *judge) ends() {
	next := map[string]End{}
	due := map[string][]End{}
	for _, item := range j.Items {
		var end End
		var certificate []byte
		facts := j.Observed.Facts(item.Step.Host)
		switch r := item.Step.Resource.(type) {
		case resource.Certificate:
			found, _ := facts.File(r.Path)
			certificate, end = found.Content, End{Name: shortName(r.Path), Host: item.Step.Host, RenewedBy: byApply}
			if item.Step.User == nil && plan.RenewsCertificates(facts) {
				end.RenewedBy = byHost
			}
		case resource.RotatedCertificate:
			found, _ := facts.Certificates(r.Wanted.Path)
			certificate, end = found.PEM, End{Name: shortName(r.Wanted.Path), Host: item.Step.Host, RenewedBy: byKubelet}
		case resource.Authority:
			certificate, end = r.Certificate, End{Name: CAPrefix + r.Name, RenewedBy: byOperator}
		default:
			continue
		}
		read, err := resource.ParseCertificate(certificate)
		if err != nil {
			continue // the certificate is missing or invalid, so the plan already has a change for it
		}
		end.Time = read.NotAfter.UTC()
		if soonest, known := next[end.RenewedBy]; !known || end.Time.Before(soonest.Time) {
			next[end.RenewedBy] = end
		}
		if slices.ContainsFunc(item.Change.Reasons, func(r resource.Reason) bool { return r.Cause == resource.Expiry }) {
			due[end.RenewedBy] = append(due[end.RenewedBy], end)
		}
	}
	for _, by := range []string{byApply, byHost, byKubelet, byOperator} {
		if end, ok := next[by]; ok {
			j.doc.Ends = append(j.doc.Ends, end)
		}
	}
	slices.SortStableFunc(j.doc.Ends, func(a, b End) int { return a.Time.Compare(b.Time) })
	apply := "`kinstall apply " + j.file + "`"
	renew := apply
	if end, ok := next[byApply]; ok {
		j.doc.Notes = append(j.doc.Notes, fmt.Sprintf("only an apply renews %s of %s: schedule `kinstall apply %s -renewals-only -yes` once a day", end.Name, end.Host, j.file))
	}
	if len(due[byApply])+len(due[byHost]) > 0 && len(j.Unreachable) > 0 {
		renew = "`kinstall apply " + j.file + " -skip-unreachable`"
		if f := j.Plan.SkipUnreachable().Diff(j.Observed).PostponedRenewal(); f != nil {
			j.find(Error, f.Code, "", f.Summary, f.Hint)
			delete(due, byApply)
			delete(due, byHost)
		}
	}
	j.due(due[byApply], renew+" renews the certificates that are due")
	j.due(due[byHost], "the host has not renewed the certificate; `journalctl -u "+plan.RenewalService+"` shows why, and "+renew+" renews it")
	for _, host := range j.Plan.Hosts() {
		facts := j.Observed.Facts(host)
		if unit, _ := facts.Unit(plan.RenewalService); unit.ActiveState == "failed" && plan.RenewsCertificates(facts) {
			j.find(Warning, "renewal-fails", host, withOutput("its renewal of certificates fails", facts, plan.RenewalService), "`journalctl -u "+plan.RenewalService+"` shows why")
		}
	}
	j.due(due[byKubelet], "the kubelet has not renewed the certificate; `journalctl -u kubelet` shows why, and "+apply+" renews it")
	for _, p := range j.AuthoritiesEnding() {
		j.find(Warning, p.Code, "", p.Summary, "`kinstall plan "+j.file+"` explains how to renew it")
	}
}

// The method due adds one finding for all certificates that are due for renewal. The finding names
// the certificate that expires first.
func (j *judge) due(all []End, hint string) {
	if len(all) == 0 {
		return
	}
	first := slices.MinFunc(all, func(a, b End) int { return a.Time.Compare(b.Time) })
	severity := Warning
	if first.Time.Before(j.doc.Time) {
		severity = Error
	}
	text := fmt.Sprintf("its certificate %s %s", first.Name, When(first.Time, j.doc.Time))
	if len(all) > 1 {
		text += fmt.Sprintf("; %d certificates are due for renewal in total", len(all))
	}
	j.find(severity, "certificate-expires", first.Host, text, hint)
}

// When describes an expiry time relative to now.
func When(end, now time.Time) string {
	date := end.Format(time.DateOnly)
	days := int(end.Truncate(day).Sub(now.Truncate(day)) / day)
	switch {
	case end.Before(now):
		return "expired on " + date
	case days == 0:
		return "expires today, at " + end.Format("15:04 UTC")
	case days == 1:
		return "expires tomorrow, " + date
	}
	return fmt.Sprintf("expires in %d days, on %s", days, date)
}

// shortName returns a certificate's path relative to its pki directory.
func shortName(path string) string {
	for _, dir := range []string{"/etc/kubernetes/pki/", "/var/lib/kubelet/pki/"} {
		path = strings.TrimPrefix(path, dir)
	}
	return strings.TrimSuffix(path, "-current.pem") // the kubelet's certificates are symlinks named NAME-current.pem
}

// CAPrefix is the prefix of End.Name for a CA. The CA's name follows it.
const CAPrefix = string(resource.KindAuthority) + " "
