package plan

import "github.com/kinstall/kinstall/plan/inventory"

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
	EtcdClientPort = 2379
	EtcdPeerPort   = 2380
	kubeletPort    = 10250
	// Default ports of the health endpoints. Users can override them.
	controllerPort = 10257
	schedulerPort  = 10259
)

// APIServerCertificate is the path of an API server's serving certificate.
const APIServerCertificate = "/etc/kubernetes/pki/apiserver.crt"

// ManifestDirectory is where the kubelet finds its static pods.
const ManifestDirectory = "/etc/kubernetes/manifests"
