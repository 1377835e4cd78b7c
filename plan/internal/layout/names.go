// Package layout names the paths, systemd units, ports and releases that kinstall uses on hosts.
package layout

import (
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The cluster's CAs and its service account signing key, as named in the pki directory.
const (
	AuthorityKubernetes     = "kubernetes"
	AuthorityEtcd           = "etcd"
	AuthorityFrontProxy     = "front-proxy"
	AuthorityServiceAccount = "service-account"
)

// AuthorityNames returns the names of all CAs that a cluster may have, and of the service account
// signing key.
func AuthorityNames() []string {
	return []string{AuthorityKubernetes, AuthorityEtcd, AuthorityFrontProxy, AuthorityServiceAccount}
}

// Ports that kinstall's components listen on.
const (
	APIServerPort  = inventory.APIPort
	EtcdProxyPort  = 2378
	EtcdClientPort = 2379
	EtcdPeerPort   = 2380
	KubeletPort    = 10250
	// Default ports of the health endpoints. Users can override them.
	ControllerPort = 10257
	SchedulerPort  = 10259
)

// ProxyStateAddress is where each of kinstall's HAProxy instances reports the state of its servers.
// It uses the same port there as for its clients, so it needs no other free port.
const ProxyStateAddress = "127.0.0.2"

// FlannelPort is the UDP port of flannel's VXLAN, which is the Linux default.
const FlannelPort = 8472

// APIServerCertificate is the path of an API server's serving certificate.
const APIServerCertificate = "/etc/kubernetes/pki/apiserver.crt"

// ManifestDirectory is where the kubelet finds its static pods.
const ManifestDirectory = "/etc/kubernetes/manifests"

// EtcdMetricsPort is the port of etcd's metrics and health checks. See component.EtcdMetricsURLs.
const EtcdMetricsPort = 2381

// KubeProxyMetricsPort is the default port of kube-proxy's metrics.
const KubeProxyMetricsPort = 10249

// PingPackage provides ping, which the connectivity checks between hosts use.
const PingPackage = "iputils-ping"

// The names of the software and images that kinstall downloads (see component.Release).
const (
	ReleaseKubelet           = "kubelet"
	ReleaseKubeProxy         = "kube-proxy"
	ReleaseEtcd              = "etcd"
	ReleaseContainerd        = "containerd"
	ReleaseRunc              = "runc"
	ReleaseDocker            = "docker"
	ReleaseCRIDockerd        = "cri-dockerd"
	ReleaseCNI               = "cni-plugins"
	ReleaseAPIServer         = "image/kube-apiserver"
	ReleaseControllerManager = "image/kube-controller-manager"
	ReleaseScheduler         = "image/kube-scheduler"
	ReleasePause             = "image/pause"
	ReleaseCoreDNS           = "image/coredns"
	ReleaseFlannel           = "flannel"
	ReleaseFlannelImage      = "image/flannel"
	ReleaseKubeRouter        = "image/kube-router"
)

// EtcdGateID is the ID of the health check of the whole etcd cluster.
const EtcdGateID resource.ID = "gate:etcd"
