package component

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// renewalSigner is the signerName of the CSRs that RenewalScript sends and signs.
const renewalSigner = "kinstall.io/renewal"

// renewalCA tells RenewalScript where the files of a CA are.
type renewalCA struct {
	Name             string
	Trusted          string    // verifies a renewed certificate
	Certificate, Key string    // sign it
	signers          Condition // the hosts that have the key
}

func (c *Compiler) renewalCAs() []renewalCA {
	own := func(name, trusted string, signers Condition) renewalCA {
		files := layout.RenewalDirectory + "/" + name + "-ca"
		return renewalCA{name, trusted, files + ".crt", files + ".key", signers}
	}
	return []renewalCA{
		{layout.AuthorityKubernetes, c.clientCA(), c.signingCA(), layout.CAKeyFile, OnControlPlane},
		own(layout.AuthorityEtcd, layout.EtcdCAFile, AnyOf(OnEtcd, OnControlPlane)),
		own(layout.AuthorityFrontProxy, layout.FrontProxyCAFile, OnControlPlane),
	}
}

// renewalReaders says how a renewed certificate reaches its reader; see RenewalScript. The readers
// of all other certificates reload them.
var renewalReaders = map[string]string{
	layout.EtcdServerCert: "copied", layout.EtcdPeerCert: "copied",
	layout.ControllerCert: "mounted", layout.SchedulerCert: "mounted",
	layout.EtcdProxyCert:     "proxy",
	layout.FlannelEtcdCert:   layout.FlannelUnit,
	layout.KubeletClientPair: layout.KubeletUnit, layout.KubeletServingPair: layout.KubeletUnit,
}

// OnRenewing selects the hosts that renew their own certificates. A host needs a CA's key for that,
// or a kubelet's credentials to send a CSR.
func OnRenewing(inv *inventory.Inventory, h inventory.Host) bool {
	return inv.RenewsOnHosts() && (h.IsNode() || h.Has(inventory.RoleEtcd))
}

// renewal adds the timer that renews certificates to all hosts. Control-plane nodes also get the
// table of the certificates that other nodes may request.
func (c *Compiler) renewal() {
	inv, cas := c.Inventory, c.renewalCAs()
	validity, overdue := inv.Cluster.CertValidity, inv.Cluster.CertRenewBefore
	client := layout.KubeletClientCert
	if inv.Kubelet.Certificates == inventory.CertificatesRotated {
		client = layout.KubeletClientPair
	}
	script := NewFile(layout.RenewalScript, c.Templates.Render(layout.RenewalScript[1:], map[string]any{
		"Directory": layout.RenewalDirectory, "CAs": cas, "APICA": layout.CAFile, "Signer": renewalSigner, "State": fact.StatePath,
		"Client": client, "ClientKey": layout.KeyFile(client), "EtcdCopies": layout.EtcdCopies, "ProxySocket": layout.EtcdProxySocket, "Kubeconfig": layout.KubeletKubeconfig,
		// The hosts renew long before an apply would, so that a plan is empty unless they fail.
		"Validity": int64(validity.Seconds()), "Due": int64((validity + overdue).Seconds() / 2), "Overdue": int64(overdue.Seconds()),
	}))
	script.Mode = 0o755
	every := min(max(overdue/60, 10*time.Second), time.Minute)
	service := c.sharedUnitFile(layout.RenewalService, nil)
	timer := c.sharedUnitFile(layout.RenewalTimer, map[string]any{"Every": int64(every.Seconds())})

	var requested []string
	for _, h := range inv.Hosts {
		if !OnRenewing(inv, h) {
			continue
		}
		c.directory(h.Name, layout.RenewalDirectory, 0o700)
		var table strings.Builder
		for _, cert := range c.renewedCertificates(h) {
			fmt.Fprintln(&table, cert.Path, cmp.Or(renewalReaders[cert.Path], "-"), renewalColumns(cert))
			if !slices.ContainsFunc(cas, func(ca renewalCA) bool { return ca.Name == cert.Authority && ca.signers(inv, h) }) {
				requested = append(requested, fmt.Sprintln(h.Name, path.Base(cert.Path), renewalColumns(cert)))
			}
		}
		inputs := []resource.Input{c.shared(h.Name, service), c.shared(h.Name, timer)}
		c.Add(h.Name, resource.Unit{Name: layout.RenewalTimer, Inputs: inputs}, model.InputSteps(h.Name, inputs), c.renewalKeys(h, cas), c.packages(h.Name, "openssl"),
			model.IDOf(h.Name, c.place(h.Name, script)), model.IDOf(h.Name, c.content(h.Name, layout.RenewalDirectory+"/certificates", []byte(table.String()))))
	}
	slices.Sort(requested)
	nodes := NewFile(layout.RenewalDirectory+"/nodes", []byte(strings.Join(requested, "")))
	for _, h := range inv.With(inventory.RoleMaster) {
		if len(requested) > 0 {
			c.shared(h.Name, nodes)
		}
	}
}

// renewedCertificates returns the certificates that a host renews. They include those that its
// kubelet renews, because a kubelet can't renew an expired certificate, and nothing approves its
// serving CSRs. Only a control-plane node can renew the client certificate that a CSR needs.
func (c *Compiler) renewedCertificates(h inventory.Host) []resource.Certificate {
	var all []resource.Certificate
	for _, row := range CertificateTable() {
		if row.On(c.Inventory, h) {
			all = append(all, c.certificate(row, h))
		}
	}
	if h.Has(inventory.RoleMaster) && h.Kubelet.Certificates == inventory.CertificatesRotated {
		all = append(all, c.rotated(kubeletClientRow(), h, layout.KubeletClientPair).Wanted)
	}
	if h.IsNode() && h.Kubelet.ServingCertificates == inventory.CertificatesRequested {
		all = append(all, c.rotated(kubeletServingRow(), h, layout.KubeletServingPair).Wanted)
	}
	return all
}

// renewalKeys adds the CAs that a host signs with. The controller manager already has the
// Kubernetes CA.
func (c *Compiler) renewalKeys(h inventory.Host, cas []renewalCA) []model.StepID {
	var steps []model.StepID
	for _, ca := range cas {
		if ca.Name == layout.AuthorityKubernetes || !ca.signers(c.Inventory, h) {
			continue
		}
		for _, f := range []resource.AuthorityFile{{Part: resource.PartOwn, Path: ca.Certificate}, {Part: resource.PartPrivateKey, Path: ca.Key}} {
			f.Authority, f.SHA256 = ca.Name, c.store.SHA256(ca.Name, f.Part)
			steps = append(steps, c.Add(h.Name, f, model.IDOf(model.Operator, resource.Authority{Name: ca.Name}), c.parents(h.Name, f.Path)))
		}
	}
	return steps
}

// renewalColumns returns a certificate's CA, subject, usages and SANs, in OpenSSL's syntax.
func renewalColumns(cert resource.Certificate) string {
	subject := "/CN=" + cert.CommonName
	for _, o := range cert.Organization {
		subject = "/O=" + o + subject
	}
	var sans []string
	for _, name := range cert.DNSNames {
		sans = append(sans, "DNS:"+name)
	}
	for _, address := range cert.Addresses {
		sans = append(sans, "IP:"+address)
	}
	return strings.Join([]string{cert.Authority, subject, strings.Join(cert.Usages(), "Auth,") + "Auth", cmp.Or(strings.Join(sans, ","), "-")}, " ")
}
