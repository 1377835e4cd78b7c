package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Certificate paths on hosts. They follow kubeadm's layout.
const (
	pkiDir = "/etc/kubernetes/pki"

	caFile           = pkiDir + "/ca.crt"
	caKeyFile        = pkiDir + "/ca.key"
	clientCAFile     = pkiDir + "/client-ca.crt"  // only with an intermediate CA, see clientCA
	signingCAFile    = pkiDir + "/signing-ca.crt" // only during a CA rotation, see signingCA
	frontProxyCAFile = pkiDir + "/front-proxy-ca.crt"
	saKeyFile        = pkiDir + "/sa.key"
	saPublicFile     = pkiDir + "/sa.pub"
	etcdCAFile       = pkiDir + "/etcd/ca.crt"

	etcdServerCert    = pkiDir + "/etcd/server.crt"
	etcdPeerCert      = pkiDir + "/etcd/peer.crt"
	etcdHealthCert    = pkiDir + "/etcd/healthcheck-client.crt"
	etcdBackupCert    = pkiDir + "/etcd/backup-client.crt"
	apiServerEtcdCert = pkiDir + "/apiserver-etcd-client.crt"
	apiServerNodeCert = pkiDir + "/apiserver-kubelet-client.crt"
	frontProxyCert    = pkiDir + "/front-proxy-client.crt"
	controllerCert    = pkiDir + "/controller-manager.crt"
	schedulerCert     = pkiDir + "/scheduler.crt"
	kubeProxyCert     = pkiDir + "/kube-proxy.crt"
	kubeletCert       = "/var/lib/kubelet/pki/kubelet.crt"
	kubeletClientCert = "/var/lib/kubelet/pki/kubelet-client.crt"
	// kubeletClientPair holds the client certificate and key of a kubelet that renews its own
	// certificate.
	kubeletClientPair = "/var/lib/kubelet/pki/kubelet-client-current.pem"
	// kubeletServingPair holds the serving certificate and key of such a kubelet.
	kubeletServingPair = "/var/lib/kubelet/pki/kubelet-server-current.pem"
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

// keyFile returns the path of a certificate's private key: NAME.key for NAME.crt, and otherwise the
// certificate file itself.
func keyFile(certificate string) string {
	if name, beside := strings.CutSuffix(certificate, ".crt"); beside {
		return name + ".key"
	}
	return certificate
}

// certificateRow is one leaf certificate of the PKI.
type certificateRow struct {
	path         string
	on           condition
	authority    string
	commonName   string // "%s" is the host's name
	organization string
	server       bool
	client       bool
	names        func(*inventory.Inventory, inventory.Host) []string // SANs: DNS names and addresses
}

// certificateTable lists all leaf certificates with their path, hosts, CA, subject and usages.
func certificateTable() []certificateRow {
	const k8s, etcd, proxy = AuthorityKubernetes, AuthorityEtcd, AuthorityFrontProxy
	return []certificateRow{
		// Also a client certificate: etcd's HTTP gateway uses it to connect to its own member.
		{etcdServerCert, onEtcd, etcd, "%s", "", true, true, etcdServerNames},
		{etcdPeerCert, onEtcd, etcd, "%s", "", true, true, hostNames},
		{etcdHealthCert, onEtcd, etcd, inventory.EtcdUserHealth, "", false, true, nil},
		// With etcd's access control enabled, only a user with the root role may take snapshots.
		{etcdBackupCert, onBackedUp, etcd, EtcdClient, "", false, true, nil},
		{flannelEtcdCert, onFlannelEtcd, etcd, inventory.EtcdUserFlannel, "", false, true, nil},
		{apiServerEtcdCert, onMasters, etcd, inventory.EtcdUserAPIServer, "", false, true, nil},
		{APIServerCertificate, onMasters, k8s, "kube-apiserver", "", true, false, apiServerNames},
		{apiServerNodeCert, onMasters, k8s, userKubeletClient, "", false, true, nil},
		{frontProxyCert, onMasters, proxy, frontProxyName, "", false, true, nil},
		{controllerCert, onMasters, k8s, userController, "", false, true, nil},
		{schedulerCert, onMasters, k8s, userScheduler, "", false, true, nil},
		kubeletServingRow(),
		kubeletClientRow(),
		{kubeProxyCert, onProxied, k8s, userKubeProxy, "", false, true, nil},
	}
}

// kubeletClientRow is the client certificate that identifies a kubelet as a node.
func kubeletClientRow() certificateRow {
	return certificateRow{kubeletClientCert, onPlannedNodes, AuthorityKubernetes, "system:node:%s", groupNodes, false, true, nil}
}

// kubeletServingRow is a kubelet's serving certificate.
func kubeletServingRow() certificateRow {
	return certificateRow{kubeletCert, onPlannedServing, AuthorityKubernetes, "system:node:%s", groupNodes, true, false, kubeletNames}
}

// authorityRow is one file on hosts that holds a CA's certificate or key, or a service account key.
type authorityRow struct {
	path      string
	on        condition
	authority string
	part      resource.Part
}

// authorityTable lists the CA and service account key files on hosts. The controller manager signs
// CSRs, so control-plane nodes get the Kubernetes CA's key unless an external signer holds it. The
// other CAs' keys reach hosts only in the encrypted copy, see pkiCopies.
func (c *compiler) authorityTable() []authorityRow {
	rows := []authorityRow{{caFile, anyOf(onNodes, onBalanced(caFile)), AuthorityKubernetes, resource.PartCertificate}}
	if c.clientCA() != caFile {
		rows[0].part = resource.PartBundle
		rows = append(rows, authorityRow{clientCAFile, onNodes, AuthorityKubernetes, resource.PartCertificate})
	}
	if c.signsRequests() {
		rows = append(rows, authorityRow{caKeyFile, onMasters, AuthorityKubernetes, resource.PartPrivateKey})
		if c.signingCA() == signingCAFile {
			rows = append(rows, authorityRow{signingCAFile, onMasters, AuthorityKubernetes, resource.PartOwn})
		}
	}
	return append(rows, []authorityRow{
		{frontProxyCAFile, onMasters, AuthorityFrontProxy, resource.PartCertificate},
		{saKeyFile, onMasters, AuthorityServiceAccount, resource.PartPrivateKey},
		{saPublicFile, onMasters, AuthorityServiceAccount, resource.PartPublicKey},
		{etcdCAFile, anyOf(onEtcd, onMasters, onFlannelEtcd), AuthorityEtcd, resource.PartCertificate},
	}...)
}

// clientCA returns the path of the certificate that verifies API clients, which is the Kubernetes
// CA's own. If that CA is an intermediate, caFile also holds the root, which pods may need to
// verify the API server. caFile must not verify clients then: any certificate that the root signs
// would be accepted, with any user and group.
func (c *compiler) clientCA() string {
	if len(c.authorities.Chain(AuthorityKubernetes)) > 0 {
		return clientCAFile
	}
	return caFile
}

// signingCA returns the path of the CA certificate that the controller manager signs with. The
// controller manager requires a file with exactly one certificate, and clientCA has two during a CA
// rotation.
func (c *compiler) signingCA() string {
	if c.authorities.SHA256(AuthorityKubernetes, resource.PartOwn) != c.authorities.SHA256(AuthorityKubernetes, resource.PartCertificate) {
		return signingCAFile
	}
	return c.clientCA()
}

// apiAuthorityFiles returns the paths of the Kubernetes CA's certificates.
func (c *compiler) apiAuthorityFiles() []string {
	if file := c.clientCA(); file != caFile {
		return []string{caFile, file}
	}
	return []string{caFile}
}

// signsRequests reports whether the controller manager can sign CSRs, which requires the Kubernetes
// CA's key.
func (c *compiler) signsRequests() bool { return c.inventory.PKI.SignerOf(AuthorityKubernetes) == nil }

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

func (c *compiler) certificates(h inventory.Host) {
	for _, row := range c.authorityTable() {
		if row.on(c.inventory, h) {
			file := resource.AuthorityFile{Authority: row.authority, Part: row.part, Path: row.path, SHA256: c.authorities.SHA256(row.authority, row.part)}
			c.add(h.Name, file, step(Operator, resource.Authority{Name: row.authority}), c.parents(h.Name, row.path))
		}
	}
	for _, row := range certificateTable() {
		if !row.on(c.inventory, h) {
			continue
		}
		certificate := Step{Host: h.Name, Resource: c.certificate(row, h)}
		if row.path == APIServerCertificate {
			// A running API server reloads this certificate; see controlPlane.
			r := c.apiServerRollout(h)
			r.After, r.Drains = []resource.Check{c.apiServerGate(h).Check}, nil
			certificate.Rollout = &r
		}
		c.addStep(certificate, step(Operator, resource.Authority{Name: row.authority}), c.parents(h.Name, row.path))
	}
}

func (c *compiler) certificate(row certificateRow, h inventory.Host) resource.Certificate {
	cert := resource.Certificate{
		Path:        row.path,
		KeyPath:     keyFile(row.path),
		Authority:   row.authority,
		Issuer:      c.authorities.Certificate(row.authority),
		Chain:       c.authorities.Chain(row.authority),
		Key:         resource.KeyAlgorithm(c.inventory.PKI.KeyAlgorithm),
		Remote:      c.inventory.PKI.SignerOf(row.authority) != nil,
		CommonName:  strings.ReplaceAll(row.commonName, "%s", h.Name),
		Server:      row.server,
		Client:      row.client,
		Validity:    c.inventory.Cluster.CertValidity,
		RenewBefore: c.inventory.Cluster.CertRenewBefore,
	}
	if row.organization != "" {
		cert.Organization = []string{row.organization}
	}
	if row.names != nil {
		cert.DNSNames, cert.Addresses = subjectAlternatives(row.names(c.inventory, h))
	}
	return cert
}

// credentials returns PKI files as inputs of a unit or static pod. The component then starts only
// after the files exist, and restarts when one of them changes.
func (c *compiler) credentials(h inventory.Host, paths ...string) []resource.Input {
	var inputs []resource.Input
	for _, path := range paths {
		inputs = append(inputs, c.credential(h, path))
	}
	return inputs
}

func (c *compiler) credential(h inventory.Host, path string) resource.Input {
	for _, id := range []resource.ID{resource.AuthorityFile{Path: path}.ID(), resource.Certificate{Path: path}.ID()} {
		if file := c.resource(h.Name, id); file != nil {
			return file.(resource.Input) //nolint:forcetypeassert // both are
		}
	}
	panic(fmt.Sprintf("plan: host %s has no %s", h.Name, path))
}

// kubeconfig adds a component's kubeconfig. It refers to the certificate and key by path, so it
// contains no secret.
func (c *compiler) kubeconfig(h inventory.Host, path, server, user, certificate string) resource.Input {
	return c.content(h.Name, path, c.templates.Render("etc/kubernetes/kubeconfig", map[string]any{
		"Cluster":     c.inventory.Cluster.Name,
		"Context":     user + "@" + c.inventory.Cluster.Name,
		"Authority":   caFile,
		"Server":      "https://" + server,
		"User":        user,
		"Certificate": certificate,
		"Key":         keyFile(certificate),
	}))
}
