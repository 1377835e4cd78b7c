package inventory

import (
	"reflect"

	kubeletconfig "k8s.io/kubelet/config/v1beta1"
)

// How kubelets come by the certificates by which they are known to the API.
const (
	CertificatesPlanned = "planned" // kinstall issues and renews them
	CertificatesRotated = "rotated" // kubelets renew them through the API
	// CertificatesRequested: kubelets ask for them through the API, and kinstall
	// approves of that.
	CertificatesRequested = "requested"
)

// Kubelet is the `kubelet` block: that of all hosts in an Inventory, that of one in
// its Host.
type Kubelet struct {
	// Certificates: CertificatesRotated (default, unless a signer has the key) | CertificatesPlanned.
	Certificates string
	// ServingCertificates: CertificatesPlanned (default) | CertificatesRequested.
	ServingCertificates string
	Args                map[string]string
	Settings            map[string]any // merged over the generated KubeletConfiguration (JSON-like values)
}

func kubeletBlock() *block {
	return &block{
		name: "kubelet",
		doc:  "What you add to every kubelet. Pools and hosts may have args and settings of their own.",
		example: `kubelet {
  settings = {
    maxPods      = 200
    evictionHard = { "memory.available" = "200Mi" }
  }
}`,
		attrs: []attr{
			{name: "certificates", clusterWide: true, kind: choice(CertificatesPlanned, CertificatesRotated), computed: "`rotated`; `planned` where a signer has the key of the authority `kubernetes`",
				doc:     "Who renews the certificates by which kubelets are known to the API. `rotated`: the kubelets, through the API, without anybody's doing. `planned`: kinstall, whenever it is run. See docs/concepts/node-certificates.md. May be changed on a living cluster.",
				example: quoted(CertificatesPlanned)},
			{name: "serving_certificates", clusterWide: true, kind: choice(CertificatesPlanned, CertificatesRequested), fallback: quoted(CertificatesPlanned),
				doc:     "Who issues the certificates with which kubelets serve logs, exec and metrics. `planned`: kinstall, whenever it is run. `requested`: the cluster, at the kubelets' request; `apply` and `kinstall approve` (which a timer is to run) approve of requests that fit the inventory, see docs/concepts/node-certificates.md. May be changed on a living cluster.",
				example: quoted(CertificatesRequested)},
			{name: "args", kind: args(ownedKubelet),
				doc:     "Further flags, names without dashes. Prefer settings.",
				example: `{ v = 2 }`},
			{name: "settings", kind: settings("KubeletConfiguration", checkKubelet),
				doc:     "Merged over the generated KubeletConfiguration (kubelet.config.k8s.io/v1beta1); fields and types are checked. featureGates are merged over cluster.feature_gates.",
				example: `{ maxPods = 200 }`},
		},
	}
}

// completeKubelet has kubelets renew their certificates where the cluster has the key
// to sign them with.
func (d *decoder) completeKubelet(inv *Inventory) {
	k := &inv.Kubelet
	if d.isSet(&k.Certificates) {
		return
	}
	k.Certificates = CertificatesRotated
	if inv.PKI.SignerOf("kubernetes") != nil {
		k.Certificates = CertificatesPlanned
	}
}

// checkKubelet judges kubelet settings against KubeletConfiguration
// (kubelet.config.k8s.io/v1beta1) and against what kinstall sets itself.
func checkKubelet(m map[string]any) []*problem {
	var problems []*problem
	if driver, ok := m["cgroupDriver"].(string); ok {
		if f := oneOf(CgroupSystemd, CgroupFS)(driver); f != nil {
			f.path = []any{"cgroupDriver"}
			problems = append(problems, f)
		}
	}
	return append(problems, checkSettings(m, reflect.TypeFor[kubeletconfig.KubeletConfiguration](), ownedKubelet())...)
}
