package preflight

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// CheckCAExpiry reports CAs that have expired or expire soon. Renewing leaf certificates does not
// help, because they can't outlive their CA. The last parameter names the CA that the plan rotates,
// if any.
func CheckCAExpiry(p *model.Index, observed model.Observed, rotating string) []model.Problem {
	return expiringCAs(p, observed, rotating, func(ca string) string {
		return ", and with it the certificates that it signed: " + strings.Join(signedBy(p, ca), ", ")
	})
}

// ExpiringCAs is like CheckCAExpiry, but does not list the affected certificates.
func ExpiringCAs(p *model.Index, observed model.Observed, rotating string) []model.Problem {
	return expiringCAs(p, observed, rotating, func(string) string { return "" })
}

func expiringCAs(p *model.Index, observed model.Observed, rotating string, effect func(ca string) string) []model.Problem {
	now, ok := LocalTime(p, observed)
	if !ok {
		return nil
	}
	var problems []model.Problem
	for _, s := range p.Steps {
		a, isAuthority := s.Resource.(resource.Authority)
		if !isAuthority {
			continue
		}
		end, ends := a.Ends()
		left := end.Sub(now)
		if !ends || left >= p.Inventory.Cluster.CertRenewBefore || left > 0 && a.Name == rotating {
			continue
		}
		when := fmt.Sprintf("expires on %s, in %s", end.UTC().Format(time.DateOnly), english.Count(int(left/(24*time.Hour)), "day"))
		if left <= 0 {
			when = fmt.Sprintf("expired on %s, %s ago", end.UTC().Format(time.DateOnly), english.Count(int(-left/(24*time.Hour)), "day"))
		}
		hint := fmt.Sprintf("in %s, keep a copy of the old CA certificate and create a new one for the same key: the certificates that the CA signed stay valid, and apply copies the new one to the hosts\n"+
			"openssl x509 -in %[2]s-ca.crt -signkey %[4]s -days %[3]d -out %[2]s-ca.new && mv %[2]s-ca.new %[2]s-ca.crt",
			p.Inventory.PKI.Dir, a.Name, int(a.Validity/(24*time.Hour)), KeyToSignWith(p.Inventory, a))
		if left > 0 {
			hint = fmt.Sprintf("`kinstall rotate %s %s` replaces the CA while the cluster keeps running", model.ShellWord(p.Inventory.Path), a.Name)
		}
		if a.Remote || !a.SelfSigned() {
			hint = fmt.Sprintf("get a new CA certificate for the same key, and replace %s/%s-ca.crt with it: the certificates that the CA signed stay valid, and apply copies the new one to the hosts", p.Inventory.PKI.Dir, a.Name)
		}
		problems = append(problems, model.Problem{Code: "ca-expires", Host: model.Operator,
			Summary: fmt.Sprintf("the CA %q %s%s", a.Name, when, effect(a.Name)),
			Hint:    hint})
	}
	return problems
}

// KeyToSignWith returns the shell argument that supplies a CA's key to a command that runs in the
// pki directory. This is the file name or, for an encrypted key, a process substitution that
// decrypts the file with the age tool.
func KeyToSignWith(inv *inventory.Inventory, a resource.Authority) string {
	file := a.Name + "-ca.key"
	if !a.Encrypted {
		return file
	}
	identity := "identity.age" // the age identity file, which the passphrase protects
	if e := inv.PKI.Encryption; e != nil && e.IdentityFile != "" {
		identity = e.IdentityFile
	}
	return fmt.Sprintf("<(age --decrypt -i %s %s)", model.ShellWord(identity), file)
}

// LocalTime returns the time on the local machine. Planning may not read a clock, so the time is
// computed from a host's reported time and its known offset from the local clock. The second result
// is false if no host reported its time.
func LocalTime(p *model.Index, o model.Observed) (time.Time, bool) {
	for _, name := range p.Hosts() {
		if found, ok := o.Hosts[name]; ok && found.Err == nil && !found.Facts.Host.Time.IsZero() {
			return found.Facts.Host.Time.Add(-found.Skew), true
		}
	}
	return time.Time{}, false
}

// signedBy returns the sorted names of the host certificates that a CA signs.
func signedBy(p *model.Index, ca string) []string {
	var names []string
	for _, row := range component.CertificateTable() {
		for _, h := range p.Inventory.Hosts {
			if row.Authority == ca && row.On(p.Inventory, h) {
				names = append(names, strings.TrimPrefix(strings.TrimPrefix(row.Path, layout.PKIDir+"/"), path.Dir(layout.KubeletCert)+"/"))
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
