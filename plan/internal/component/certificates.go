package component

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// User and group names of the API's clients.
const (
	userKubeletClient = "kube-apiserver-kubelet-client"
	userController    = "system:kube-controller-manager"
	userScheduler     = "system:kube-scheduler"
	userKubeProxy     = "system:kube-proxy"
	groupNodes        = "system:nodes"
	frontProxyName    = "front-proxy-client"
)

// certificateRow describes one leaf certificate and the hosts that get it.
type certificateRow struct {
	Path         string
	On           Condition
	Authority    string
	CommonName   string // "%s" is the host's name
	organization string
	server       bool
	Client       bool
	names        func(*inventory.Inventory, inventory.Host) []string // SANs: DNS names and addresses
}

// CertificateTable lists all leaf certificates with their path, hosts, CA, subject and usages.
func CertificateTable() []certificateRow {
	const k8s, etcd, proxy = layout.AuthorityKubernetes, layout.AuthorityEtcd, layout.AuthorityFrontProxy
	return []certificateRow{
		// etcd's server certificate is also a client certificate, because etcd's HTTP gateway uses
		// it to connect to its own member.
		{layout.EtcdServerCert, OnEtcd, etcd, "%s", "", true, true, etcdServerNames},
		{layout.EtcdPeerCert, OnEtcd, etcd, "%s", "", true, true, hostNames},
		{layout.EtcdHealthCert, OnEtcd, etcd, inventory.EtcdUserHealth, "", false, true, nil},
		{layout.EtcdProxyCert, OnEtcdProxy, etcd, inventory.EtcdUserHealth, "", false, true, nil},
		// The backup certificate uses kinstall's own etcd user. That user has the root role, which
		// snapshots and defragmentation require if etcd's access control is enabled.
		{layout.EtcdBackupCert, OnEtcd, etcd, EtcdClient, "", false, true, nil},
		{layout.FlannelEtcdCert, OnFlannelEtcd, etcd, inventory.EtcdUserFlannel, "", false, true, nil},
		{layout.APIServerEtcdCert, OnControlPlane, etcd, inventory.EtcdUserAPIServer, "", false, true, nil},
		{layout.APIServerCertificate, OnControlPlane, k8s, "kube-apiserver", "", true, false, apiServerNames},
		{layout.APIServerNodeCert, OnControlPlane, k8s, userKubeletClient, "", false, true, nil},
		{layout.FrontProxyCert, OnControlPlane, proxy, frontProxyName, "", false, true, nil},
		{layout.ControllerCert, OnControlPlane, k8s, userController, "", false, true, nil},
		{layout.SchedulerCert, OnControlPlane, k8s, userScheduler, "", false, true, nil},
		kubeletServingRow(),
		kubeletClientRow(),
		{layout.KubeProxyCert, OnProxied, k8s, userKubeProxy, "", false, true, nil},
	}
}

// kubeletClientRow is the client certificate that identifies a kubelet as a node.
func kubeletClientRow() certificateRow {
	return certificateRow{layout.KubeletClientCert, onPlannedNodes, layout.AuthorityKubernetes, "system:node:%s", groupNodes, false, true, nil}
}

// kubeletServingRow is a kubelet's serving certificate.
func kubeletServingRow() certificateRow {
	return certificateRow{layout.KubeletCert, onPlannedServing, layout.AuthorityKubernetes, "system:node:%s", groupNodes, true, false, kubeletNames}
}

// authorityRow describes a file on hosts that holds a CA's certificate, a CA's key or a service
// account key.
type authorityRow struct {
	path string
	on   Condition
	ca   string
	part resource.Part
}

// authorityTable lists the CA and service account key files on hosts. The controller manager signs
// CSRs, so control-plane nodes get the Kubernetes CA's key unless an external signer holds it.
// Hosts get the other CAs' keys only in the encrypted copy of the pki directory (see pkiCopies).
func (c *Compiler) authorityTable() []authorityRow {
	rows := []authorityRow{{layout.CAFile, OnNodes, layout.AuthorityKubernetes, resource.PartCertificate}}
	if c.clientCA() != layout.CAFile {
		rows[0].part = resource.PartBundle
		rows = append(rows, authorityRow{layout.ClientCAFile, OnNodes, layout.AuthorityKubernetes, resource.PartCertificate})
	}
	if c.signsRequests() {
		rows = append(rows, authorityRow{layout.CAKeyFile, OnControlPlane, layout.AuthorityKubernetes, resource.PartPrivateKey})
		if c.signingCA() == layout.SigningCAFile {
			rows = append(rows, authorityRow{layout.SigningCAFile, OnControlPlane, layout.AuthorityKubernetes, resource.PartOwn})
		}
	}
	etcdRoots := resource.PartCertificate
	if len(c.store.Chain(layout.AuthorityEtcd)) > 0 { // HAProxy needs the chain up to the root
		etcdRoots = resource.PartBundle
	}
	return append(rows, []authorityRow{
		{layout.HAProxyCAFile, onBalanced(layout.HAProxyCAFile), layout.AuthorityKubernetes, rows[0].part},
		{layout.EtcdProxyCAFile, OnEtcdProxy, layout.AuthorityEtcd, etcdRoots},
		{layout.FrontProxyCAFile, OnControlPlane, layout.AuthorityFrontProxy, resource.PartCertificate},
		{layout.SaKeyFile, OnControlPlane, layout.AuthorityServiceAccount, resource.PartPrivateKey},
		{layout.SaPublicFile, OnControlPlane, layout.AuthorityServiceAccount, resource.PartPublicKey},
		{layout.EtcdCAFile, AnyOf(OnEtcd, OnControlPlane, OnFlannelEtcd), layout.AuthorityEtcd, resource.PartCertificate},
	}...)
}

// clientCA returns the path of the CA file with which API servers verify client certificates.
//
// Normally that is layout.CAFile. If the Kubernetes CA is an intermediate CA, that file also holds
// the root CA, because pods may need the root to verify the API server. The root must not be
// trusted for clients: any certificate that it signs could then claim any user and group. A
// separate file without the root is used in that case.
func (c *Compiler) clientCA() string {
	if len(c.store.Chain(layout.AuthorityKubernetes)) > 0 {
		return layout.ClientCAFile
	}
	return layout.CAFile
}

// signingCA returns the path of the CA certificate that the controller manager signs with. The
// controller manager requires a file with exactly one certificate, but the client CA file has two
// certificates during a CA rotation.
func (c *Compiler) signingCA() string {
	if c.store.SHA256(layout.AuthorityKubernetes, resource.PartOwn) != c.store.SHA256(layout.AuthorityKubernetes, resource.PartCertificate) {
		return layout.SigningCAFile
	}
	return c.clientCA()
}

// apiAuthorityFiles returns the paths of the Kubernetes CA's certificates.
func (c *Compiler) apiAuthorityFiles() []string {
	if file := c.clientCA(); file != layout.CAFile {
		return []string{layout.CAFile, file}
	}
	return []string{layout.CAFile}
}

// signsRequests reports whether the controller manager can sign CSRs, which requires the Kubernetes
// CA's key.
func (c *Compiler) signsRequests() bool {
	return c.Inventory.PKI.SignerOf(layout.AuthorityKubernetes) == nil
}

func hostNames(_ *inventory.Inventory, h inventory.Host) []string {
	return []string{h.Name, h.Address.String()}
}

// kubeletNames returns all addresses that the API lists for a node.
func kubeletNames(inv *inventory.Inventory, h inventory.Host) []string {
	names := hostNames(inv, h)
	if inv.DualStack() {
		names = append(names, h.AddressV6.String())
	}
	return names
}

// etcdServerNames includes localhost, so that etcdctl on the host can connect to 127.0.0.1.
func etcdServerNames(inv *inventory.Inventory, h inventory.Host) []string {
	return append(hostNames(inv, h), "localhost", "127.0.0.1")
}

// apiServerNames returns the same SANs that inventory validation assumes.
func apiServerNames(inv *inventory.Inventory, h inventory.Host) []string {
	names, addresses := inv.APIServerSANs(h)
	for _, a := range addresses {
		names = append(names, a.String())
	}
	return names
}

// subjectAlternatives splits names into DNS names and IP addresses, each sorted and deduplicated.
func subjectAlternatives(names []string) (dns, addresses []string) {
	for _, name := range names {
		if address, err := netip.ParseAddr(name); err == nil {
			addresses = append(addresses, address.Unmap().String())
		} else {
			dns = append(dns, strings.ToLower(name))
		}
	}
	slices.Sort(dns)
	slices.Sort(addresses)
	return slices.Compact(dns), slices.Compact(addresses)
}

func (c *Compiler) certificates(h inventory.Host) {
	for _, row := range c.authorityTable() {
		if row.on(c.Inventory, h) {
			file := resource.AuthorityFile{Authority: row.ca, Part: row.part, Path: row.path, SHA256: c.store.SHA256(row.ca, row.part)}
			c.Add(h.Name, file, model.IDOf(model.Operator, resource.Authority{Name: row.ca}), c.parents(h.Name, row.path))
		}
	}
	for _, row := range CertificateTable() {
		if !row.On(c.Inventory, h) {
			continue
		}
		certificate := model.Step{Host: h.Name, Resource: c.certificate(row, h)}
		if row.Path == layout.APIServerCertificate {
			// A running API server reloads this certificate without a restart (see controlPlane).
			// The change therefore needs a health check, but no drain.
			r := c.apiServerRollout(h)
			r.After, r.Drains = []resource.Check{c.apiServerGate(h).Check}, nil
			certificate.Rollout = &r
		}
		c.addStep(certificate, model.IDOf(model.Operator, resource.Authority{Name: row.Authority}), c.parents(h.Name, row.Path))
	}
}

func (c *Compiler) certificate(row certificateRow, h inventory.Host) resource.Certificate {
	cert := resource.Certificate{
		Path:        row.Path,
		KeyPath:     layout.KeyFile(row.Path),
		Authority:   row.Authority,
		Issuer:      c.store.Certificate(row.Authority),
		Chain:       c.store.Chain(row.Authority),
		Key:         resource.KeyAlgorithm(c.Inventory.PKI.KeyAlgorithm),
		Remote:      c.Inventory.PKI.SignerOf(row.Authority) != nil,
		CommonName:  strings.ReplaceAll(row.CommonName, "%s", h.Name),
		Server:      row.server,
		Client:      row.Client,
		Validity:    c.Inventory.Cluster.CertValidity,
		RenewBefore: c.Inventory.Cluster.CertRenewBefore,
	}
	if row.organization != "" {
		cert.Organization = []string{row.organization}
	}
	if row.names != nil {
		cert.DNSNames, cert.Addresses = subjectAlternatives(row.names(c.Inventory, h))
	}
	return cert
}

// The credentials method returns a host's certificates and keys at the given paths, for use as
// inputs of a unit or static pod. A unit or pod starts only after its inputs exist, and restarts
// when an input changes.
func (c *Compiler) credentials(h inventory.Host, paths ...string) []resource.Input {
	var inputs []resource.Input
	for _, path := range paths {
		inputs = append(inputs, c.credential(h, path))
	}
	return inputs
}

func (c *Compiler) credential(h inventory.Host, path string) resource.Input {
	for _, id := range []resource.ID{resource.AuthorityFile{Path: path}.ID(), resource.Certificate{Path: path}.ID()} {
		if file := c.resource(h.Name, id); file != nil {
			return file.(resource.Input) //nolint:forcetypeassert // both are
		}
	}
	panic(fmt.Sprintf("plan: host %s has no %s", h.Name, path))
}

// kubeconfig adds a component's kubeconfig. It refers to the certificate and key by path, so it
// contains no secret.
func (c *Compiler) kubeconfig(h inventory.Host, path, server, user, certificate string) resource.Input {
	return c.content(h.Name, path, c.Templates.Render("etc/kubernetes/kubeconfig", map[string]any{
		"Cluster":     c.Inventory.Cluster.Name,
		"Context":     user + "@" + c.Inventory.Cluster.Name,
		"Authority":   layout.CAFile,
		"Server":      "https://" + server,
		"User":        user,
		"Certificate": certificate,
		"Key":         layout.KeyFile(certificate),
	}))
}
