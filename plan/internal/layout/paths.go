package layout

import (
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Encryption at rest.
const (
	// EncryptionDirectory holds the API server's encryption configuration. The pod mounts the whole
	// directory, so that the API server sees and reloads a replaced file. A mount of only the file
	// would keep showing the old content.
	EncryptionDirectory = "/etc/kubernetes/encryption"
	EncryptionFile      = EncryptionDirectory + "/config.yaml"
	EncryptionFlag      = "encryption-provider-config"
)

// The script and units of etcd's backups.
const (
	BackupScript  = "/usr/local/lib/kinstall/backup.sh"
	BackupService = BackupUnit + ".service"
	BackupTimer   = BackupUnit + ".timer"
)

// The script and units that defragment etcd.
const (
	DefragmentScript  = "/usr/local/lib/kinstall/defragment.sh"
	DefragmentService = "kinstall-defragment.service"
	DefragmentTimer   = "kinstall-defragment.timer"
	// DefragmentCommand names the step with which an apply runs the script.
	DefragmentCommand = "etcd/defragment"
)

// BackupUnit is the base name of the systemd timer and service that take etcd snapshots.
const BackupUnit = "kinstall-backup"

// Certificate paths on hosts. They follow kubeadm's layout.
const (
	PKIDir = "/etc/kubernetes/pki"

	CAFile           = PKIDir + "/ca.crt"
	CAKeyFile        = PKIDir + "/ca.key"
	ClientCAFile     = PKIDir + "/client-ca.crt"  // verifies API clients; exists only if the Kubernetes CA is an intermediate CA
	SigningCAFile    = PKIDir + "/signing-ca.crt" // the CA certificate that signs CSRs; exists only during a CA rotation
	FrontProxyCAFile = PKIDir + "/front-proxy-ca.crt"
	SaKeyFile        = PKIDir + "/sa.key"
	SaPublicFile     = PKIDir + "/sa.pub"
	EtcdCAFile       = PKIDir + "/etcd/ca.crt"

	EtcdServerCert    = PKIDir + "/etcd/server.crt"
	EtcdPeerCert      = PKIDir + "/etcd/peer.crt"
	EtcdHealthCert    = PKIDir + "/etcd/healthcheck-client.crt"
	EtcdBackupCert    = PKIDir + "/etcd/backup-client.crt"
	APIServerEtcdCert = PKIDir + "/apiserver-etcd-client.crt"
	APIServerNodeCert = PKIDir + "/apiserver-kubelet-client.crt"
	FrontProxyCert    = PKIDir + "/front-proxy-client.crt"
	ControllerCert    = PKIDir + "/controller-manager.crt"
	SchedulerCert     = PKIDir + "/scheduler.crt"
	KubeProxyCert     = PKIDir + "/kube-proxy.crt"
	KubeletCert       = "/var/lib/kubelet/pki/kubelet.crt"
	KubeletClientCert = "/var/lib/kubelet/pki/kubelet-client.crt"
	// KubeletClientPair holds the client certificate and key of a kubelet that renews its own
	// certificate.
	KubeletClientPair = "/var/lib/kubelet/pki/kubelet-client-current.pem"
	// KubeletServingPair holds the serving certificate and key of a kubelet that renews its own
	// certificate.
	KubeletServingPair = "/var/lib/kubelet/pki/kubelet-server-current.pem"
)

// EtcdCopies holds the copies of its certificates that a running etcd reads. etcd rereads them for
// each connection, so it would otherwise use a newly issued certificate with its old key.
const EtcdCopies = "/run/kinstall-etcd"

// The automatic renewal of certificates.
const (
	// RenewalDirectory holds the tables of RenewalScript, and the keys of the etcd and front-proxy
	// CAs. It is outside PKIDir, which the API server mounts.
	RenewalDirectory = "/etc/kubernetes/renewal"
	RenewalScript    = "/usr/local/lib/kinstall/renew.sh"
	RenewalService   = "kinstall-renewal.service"
	RenewalTimer     = "kinstall-renewal.timer"
)

// HAProxyCAFile is HAProxy's copy of CAFile. SELinux and AppArmor do not let HAProxy read
// /etc/kubernetes.
const HAProxyCAFile = "/etc/haproxy/kinstall-ca.crt"

// The files of the proxy between an API server and etcd. Only its health checks use the certificates.
const (
	EtcdProxyConfig = "/etc/haproxy/kinstall-etcd.cfg"
	EtcdProxyCAFile = "/etc/haproxy/kinstall-etcd-ca.crt"
	EtcdProxyCert   = "/etc/haproxy/kinstall-etcd-client.crt"
	EtcdProxyPair   = "/etc/haproxy/kinstall-etcd-client.pem" // the certificate and its key, while the proxy runs
	EtcdProxySocket = "/run/kinstall-etcd-proxy/admin.sock"
)

// KeyFile returns the path of a certificate's private key, which is NAME.key for NAME.crt. A
// certificate file with any other suffix contains its own key, so KeyFile returns that path
// unchanged.
func KeyFile(certificate string) string {
	if name, beside := strings.CutSuffix(certificate, ".crt"); beside {
		return name + ".key"
	}
	return certificate
}

// UnitDirectory holds the units that kinstall writes.
const UnitDirectory = "/etc/systemd/system"

// These drop-ins take effect at the unit's next start. Adding them restarts nothing.
const (
	// DirectDropIn disables host-wide proxy settings for cluster components, which connect to each
	// other directly by IP address.
	DirectDropIn = "kinstall-direct.conf"
	// ProxyDropIn sets the inventory's HTTP proxy. Its name sorts last, so it overrides host-wide
	// proxy settings.
	ProxyDropIn = "zz-kinstall-proxy.conf"
	// OOMDropIn protects a daemon from the kernel's OOM killer.
	OOMDropIn = "kinstall-oom.conf"
)

// Docker's configuration, and cri-dockerd's units and socket.
const (
	DockerConfig = "/etc/docker/daemon.json"

	CRIDockerdUnit       = "cri-dockerd.service"
	CRIDockerdSocketUnit = "cri-dockerd.socket"
	CRIDockerdSocket     = "/run/cri-dockerd.sock"
)

// EtcdGuardDropIn is the systemd drop-in that keeps etcd from starting without its data. Adding it
// does not restart etcd.
const EtcdGuardDropIn = "kinstall-guard.conf"

// The files of the guard that stops etcd from starting without its data.
const (
	EtcdGuardScript = "/usr/local/lib/kinstall/etcd-guard.sh"
	// EtcdPermit is a marker file that allows etcd to start without data. A successful start or a
	// reboot removes the file.
	EtcdPermit = "/run/kinstall-etcd-bootstrap"
)

// Files and keys of flannel.
const (
	// FlannelPrefix is flannel's default key prefix in etcd.
	FlannelPrefix = "/coreos.com/network/"

	FlannelConfig     = "/etc/flannel/net-conf.json"
	FlannelSubnetFile = "/run/flannel/subnet.env"
	FlannelEtcdCert   = PKIDir + "/etcd/flannel.crt"
	FlannelUnit       = "flanneld.service"
	// FlannelLink and FlannelLinkV6 are the VXLAN interfaces for IPv4 and IPv6. They remain after
	// flannel stops.
	FlannelLink   = "flannel.1"
	FlannelLinkV6 = "flannel-v6.1"
	// FlannelOverhead is the number of bytes that flannel subtracts from the configured MTU, for
	// both IPv4 and IPv6.
	FlannelOverhead = 50
	// FlannelAddressV6 is the node annotation that tells flannel the node's public IPv6 address.
	// flannel needs it because its pod's environment provides only the node's first address.
	FlannelAddressV6 = "flannel.alpha.coreos.com/node-public-ipv6"

	FlannelDaemonSet resource.ID = "object:apps/v1/DaemonSet/kube-system/flannel"
	FlannelConfigMap resource.ID = "object:v1/ConfigMap/kube-system/flannel"
)

// BootstrapFile holds the settings that an etcd member reads only at its first start.
const BootstrapFile = "/etc/etcd/bootstrap.env"

// EtcdConfig holds the settings that an etcd member reads at every start.
const EtcdConfig = "/etc/etcd/etcd.env"

// MemberDirectory returns the directory that etcd creates at its first start. A host that has it
// is, or was, a member.
func MemberDirectory(inv *inventory.Inventory) string { return inv.Etcd.DataDir + "/member" }

// LogDirectory returns the directory of a member's write-ahead log.
func LogDirectory(inv *inventory.Inventory) string { return MemberDirectory(inv) + "/wal" }

// EtcdUnitFile is the path of etcd's systemd unit.
const EtcdUnitFile = UnitDirectory + "/" + EtcdService

// CNIConfig is the CNI configuration with which the runtime attaches pods to the bridge.
const CNIConfig = "/etc/cni/net.d/10-kinstall.conflist"

// Static routes.
const (
	// NetworkScript sets routes and firewall rules at boot. It reads the routes from RoutesFile,
	// which is the same on every host.
	NetworkScript = "/usr/local/lib/kinstall/network.sh"
	RoutesFile    = "/etc/kinstall/routes"
	// TunnelSourcesFile lists the addresses that NetworkScript admits to flannel's tunnels.
	TunnelSourcesFile = "/etc/kinstall/tunnel-sources"
)

// Paths of the API server's policy files on control-plane nodes. Each is mounted into the pod.
const (
	APIServerDirectory = "/etc/kubernetes/apiserver"
	AuditPolicyFile    = APIServerDirectory + "/audit-policy.yaml"
	AuditWebhookFile   = APIServerDirectory + "/audit-webhook.kubeconfig"
	AuthenticationFile = APIServerDirectory + "/authentication.yaml"
	AuthorizationFile  = APIServerDirectory + "/authorization.yaml"
	TokenFile          = APIServerDirectory + "/tokens.csv"
	AbacFile           = APIServerDirectory + "/abac-policies.jsonl"
	AdmissionFile      = APIServerDirectory + "/admission.yaml"
)

// ComponentFilesDirectory holds the files of the control-plane components' file blocks.
const ComponentFilesDirectory = "/etc/kubernetes/files"

// NginxSite is the symlink that enables the default site of Debian's nginx package, and
// NginxSiteFile is its target. The site listens on port 80 with IPv4 and IPv6. nginx does not start
// if it can't open both.
const (
	NginxSite     = "/etc/nginx/sites-enabled/default"
	NginxSiteFile = "/etc/nginx/sites-available/default"
)

const (
	// SysctlFile sets kernel parameters at boot.
	SysctlFile = "/etc/sysctl.d/99-kinstall.conf"
	// SysctlMinimumFile raises kernel limits at boot. Its name sorts early, so that a user's file
	// with a higher limit overrides it.
	SysctlMinimumFile = "/etc/sysctl.d/05-kinstall.conf"
)

// Files and units that restore the settings which other programs remove.
const (
	// NamesFile holds a copy of kinstall's /etc/hosts block, in case another program overwrites
	// /etc/hosts.
	NamesFile = "/etc/kinstall/hosts"

	RepairScript  = "/usr/local/lib/kinstall/repair.sh"
	RepairService = "kinstall-repair.service"
	RepairTimer   = "kinstall-repair.timer"
)

// The script and units that write a host's metrics into MetricsDirectory.
const (
	MetricsDirectory = "/run/kinstall-metrics"
	MetricsScript    = "/usr/local/lib/kinstall/metrics.sh"
	MetricsService   = "kinstall-metrics.service"
	MetricsTimer     = "kinstall-metrics.timer"
)

// ContainerdConfig is the path of containerd's configuration.
const ContainerdConfig = "/etc/containerd/config.toml"

// ContainerdDropIns is the directory in which other programs, such as nvidia-ctk, add to
// containerd's configuration.
const ContainerdDropIns = "/etc/containerd/conf.d"

// ContainerdRegistries is the directory of containerd's mirrors and registry CAs.
const ContainerdRegistries = "/etc/containerd/certs.d"

// ProxyInput is the drop-in with the HTTP proxy settings. A change to this file restarts the
// container runtime.
const ProxyInput = "kinstall-proxy.conf"

// ManifestPath returns the path of a static pod's manifest.
func ManifestPath(pod string) string { return ManifestDirectory + "/" + pod + ".yaml" }
