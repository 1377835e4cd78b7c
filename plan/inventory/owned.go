package inventory

import (
	"slices"
	"strings"
)

// owned is something that stays kinstall's: what it would break, and where the
// inventory says it instead. One row has both names of it, the flag's and the
// setting's, so that what is refused under one can't be had under the other.
type owned struct {
	flag    string   // without dashes; "" where there is none
	setting []string // path of keys in the configuration file; nil where there is none
	why     string
	instead string
}

// ownedBy lists names that stay kinstall's for one reason: FLAG, FLAG=SETTING where a flag
// is a setting, too, or =SETTING. The keys of a setting's path are joined by slashes.
func ownedBy(why, instead, names string) []owned {
	var rows []owned
	for _, name := range strings.Fields(names) {
		flag, setting, both := strings.Cut(name, "=")
		row := owned{flag: flag, why: why, instead: instead}
		if both {
			row.setting = strings.Split(setting, "/")
		}
		rows = append(rows, row)
	}
	return rows
}

const (
	whyCertificates = "keys and certificates are issued and renewed by kinstall"
	whySubnets      = "pod subnets are allocated in the plan"
	whyProbes       = "the kubelet asks at the usual port whether it lives"
	whyServices     = "certificates and DNS depend on it"
	whyVersion      = "it is the version kinstall writes"
	whyKind         = "it is what the file is"
	whyCgroups      = "runtime and kubelet must have one cgroup driver"
	whyAttribute    = "it has an attribute of its own"
	useCgroups      = "Set runtime.cgroup_driver."
	useHosts        = "Give hosts the role \"etcd\"."
	useHostLabel    = "Change the label of the host block."
	useNothing      = "Leave it out."
)

// The tables below list names, not families: a flag that is not listed is the
// user's. They are functions because tables of slices can't be constants.

// everyProgram is what no program may be started with.
func everyProgram() []owned {
	return ownedBy("programs are started to serve, not to print something and end", useNothing, "help version")
}

func ownedAPIServerArgs() []owned {
	const (
		etcd       = "API servers are joined to the etcd members of this inventory"
		authorizes = "kubelets are confined by Node and RBAC"
		atRest     = "what lies in etcd must stay readable while keys change"
	)
	return slices.Concat(everyProgram(),
		ownedBy(whyCertificates, useNothing, `cert-dir client-ca-file service-account-key-file service-account-signing-key-file tls-private-key-file
			kubelet-certificate-authority kubelet-client-certificate kubelet-client-key proxy-client-cert-file proxy-client-key-file
			requestheader-allowed-names requestheader-client-ca-file requestheader-extra-headers-prefix requestheader-group-headers requestheader-username-headers`),
		ownedBy(whyCertificates, "For more names in it, set cluster.cert_sans.", "tls-cert-file"),
		ownedBy(whyCertificates, "For more names in the certificate, set cluster.cert_sans.", "tls-sni-cert-key"),
		ownedBy(etcd, useNothing, "etcd-cafile etcd-certfile etcd-keyfile etcd-prefix"),
		ownedBy(etcd, useHosts, "etcd-servers etcd-servers-overrides"),
		ownedBy(atRest, "Write a block encryption.", "encryption-provider-config encryption-provider-config-automatic-reload"),
		ownedBy(authorizes, "For webhooks, use the block authorization.", "authorization-config authorization-mode"),
		ownedBy("RBAC and Node decide who may do what; ABAC would let through what they refuse", "If it must be, set authorization.abac_policy_file.", "authorization-policy-file"),
		ownedBy("tokens in a file never expire and stand there in clear", "Use certificates, service accounts or an identity provider; if it must be, set authentication.token_file.", "token-auth-file"),
		ownedBy("it follows from how kubelets get their certificates", "Set kubelet.certificates.", "enable-bootstrap-token-auth"),
		ownedBy("tokens of running pods depend on it", "Set cluster.domain.", "service-account-issuer"),
		ownedBy("the cluster's own pods need it", useNothing, "allow-privileged"),
		ownedBy("each API server advertises its host's address", "Change the host's address.", "advertise-address"),
		ownedBy("the load balancer reaches each API server at its host's address", useNothing, "bind-address"),
		ownedBy("the load balancer and the firewall count on 6443", "To have clients dial another port, set load_balancer.port.", "secure-port"),
		ownedBy(whyServices, "Set cluster.service_cidr.", "service-cluster-ip-range"),
	)
}

// controllerArgs are those that controller managers and schedulers have in common.
func controllerArgs() []owned {
	return slices.Concat(everyProgram(),
		ownedBy(whyCertificates, useNothing, "authentication-kubeconfig authorization-kubeconfig cert-dir client-ca-file kubeconfig requestheader-client-ca-file tls-cert-file tls-private-key-file"),
		ownedBy(whyProbes, useNothing, "authorization-always-allow-paths secure-port"),
		ownedBy("masters must agree on one leader", useNothing, "leader-elect"),
		ownedBy("it dials the API server of its own host", useNothing, "master"),
	)
}

func ownedControllerManagerArgs() []owned {
	return slices.Concat(controllerArgs(),
		ownedBy(whyCertificates, useNothing, "cluster-signing-cert-file cluster-signing-key-file root-ca-file service-account-private-key-file"),
		ownedBy(whySubnets, "Set pod_subnet in the host's block.", "allocate-node-cidrs"),
		ownedBy(whySubnets, "Set cluster.pod_cidr.", "cluster-cidr"),
		ownedBy(whySubnets, "Set cluster.pod_subnet_size.", "node-cidr-mask-size node-cidr-mask-size-ipv4"),
		ownedBy(whySubnets, "Set cluster.pod_subnet_size_v6.", "node-cidr-mask-size-ipv6"),
		ownedBy("it is the cluster's name", "Change the label of the cluster block.", "cluster-name"),
		ownedBy(whyServices, "Set cluster.service_cidr.", "service-cluster-ip-range"),
		ownedBy("each controller has rights of its own", useNothing, "use-service-account-credentials"),
	)
}

func ownedSchedulerArgs() []owned {
	return append(controllerArgs(), ownedBy("it would replace kinstall's flags, and is not mounted into the pod", useNothing, "config")...)
}

// ownedKubelet is by the names of
// https://kubernetes.io/docs/reference/command-line-tools-reference/kubelet/ and
// https://kubernetes.io/docs/reference/config-api/kubelet-config.v1beta1/.
func ownedKubelet() []owned {
	return slices.Concat(everyProgram(),
		ownedBy(whyVersion, useNothing, "=apiVersion"),
		ownedBy(whyKind, useNothing, "=kind"),
		ownedBy("kubelets answer to nobody without a certificate or token", useNothing,
			"anonymous-auth=authentication/anonymous/enabled authentication-token-webhook=authentication/webhook/enabled read-only-port=readOnlyPort"),
		ownedBy("kubelets ask the API server who may do what", useNothing, "authorization-mode=authorization/mode"),
		ownedBy(whyCertificates, useNothing, `bootstrap-kubeconfig cert-dir kubeconfig client-ca-file=authentication/x509/clientCAFile
			rotate-certificates=rotateCertificates rotate-server-certificates=serverTLSBootstrap tls-cert-file=tlsCertFile tls-private-key-file=tlsPrivateKeyFile`),
		ownedBy(whyCgroups, useCgroups, "cgroup-driver"),
		ownedBy("the address follows from the service network", "Set cluster.service_cidr; or, for a cache of your own, clusterDNS in kubelet.settings.", "cluster-dns"),
		ownedBy("it is the cluster's domain", "Set cluster.domain.", "cluster-domain=clusterDomain"),
		ownedBy("the file is written by kinstall", "Set kubelet.settings.", "config"),
		ownedBy("the configuration is written by kinstall", "Set kubelet.settings.", "config-dir"),
		ownedBy("it follows from the runtime", "Use the runtime block.", "container-runtime-endpoint=containerRuntimeEndpoint image-service-endpoint=imageServiceEndpoint"),
		ownedBy("the API server, the preflight and the firewall's owner count on the usual ports", useNothing, "healthz-port=healthzPort port=port"),
		ownedBy("the node's name is the host's", useHostLabel, "hostname-override"),
		ownedBy("nothing but the control plane's manifests runs outside of the API", useNothing, "manifest-url=staticPodURL"),
		ownedBy("the node's address is the host's", "Change the host's address.", "node-ip"),
		ownedBy("labels are kept up to date through the API", "Set labels in the host's block.", "node-labels"),
		ownedBy(whySubnets, "Set pod_subnet in the host's block.", "pod-cidr=podCIDR"),
		ownedBy("the control plane's manifests are written there", useNothing, "pod-manifest-path=staticPodPath"),
		ownedBy("nodes register themselves, and the plan waits for them", useNothing, "register-node=registerNode"),
		ownedBy("taints are kept up to date through the API", "Set taints in the host's block.", "register-with-taints=registerWithTaints"),
		ownedBy("kinstall writes what the kubelet reads there", "To have it on another disk, mount that at /var/lib/kubelet.", "root-dir"),
		ownedBy("the kubelet would end at once", useNothing, "runonce"),
	)
}

func ownedEtcdArgs() []owned {
	const members = "it follows from the hosts with the role etcd"
	return slices.Concat(everyProgram(),
		ownedBy(members, useNothing, `advertise-client-urls discovery discovery-endpoints discovery-srv discovery-token initial-advertise-peer-urls
			initial-cluster-state initial-cluster-token listen-client-http-urls listen-client-urls listen-peer-urls name`),
		ownedBy(members, useHosts, "initial-cluster"),
		ownedBy(whyCertificates, useNothing, "auto-tls cert-file key-file peer-auto-tls peer-cert-file peer-key-file peer-trusted-ca-file trusted-ca-file"),
		ownedBy("etcd holds every secret; nobody reads it without a certificate", useNothing, "client-cert-auth"),
		ownedBy("members join with a certificate only", useNothing, "peer-client-cert-auth"),
		ownedBy("etcd would read nothing but that file", "Set etcd.args.", "config-file"),
		ownedBy("kinstall prepares it", "Set etcd.data_dir.", "data-dir"),
		ownedBy("it throws members away at every start", useNothing, "force-new-cluster"),
		ownedBy("kinstall asks it there whether it lives", useNothing, "listen-metrics-urls"),
		ownedBy("a member is backed up and removed by its data directory", "Set etcd.data_dir.", "wal-dir"),
	)
}

func ownedKubeProxySettings() []owned {
	return slices.Concat(
		ownedBy(whyVersion, useNothing, "=apiVersion"),
		ownedBy(whyKind, useNothing, "=kind"),
		ownedBy("it names the API server that nodes dial", "Set cluster.endpoint.", "=clientConnection/kubeconfig"),
		ownedBy("it is the pod network", "Set cluster.pod_cidr.", "=clusterCIDR"),
		ownedBy("the node's name is the host's", useHostLabel, "=hostnameOverride"),
		ownedBy(whyAttribute, "Set kube_proxy.mode.", "=mode"),
	)
}

func ownedContainerdSettings() []owned {
	return slices.Concat(
		ownedBy("it is the version of the file that kinstall writes", useNothing, "=version"),
		ownedBy("kubelets and kinstall itself reach containerd there", useNothing, "=grpc/address"),
		ownedBy(whyCgroups, useCgroups, "=plugins/io.containerd.cri.v1.runtime/containerd/runtimes/runc/options/SystemdCgroup"),
		ownedBy(whyAttribute, "Set runtime.sandbox_image.", "=plugins/io.containerd.cri.v1.images/pinned_images/sandbox"),
	)
}

func ownedDockerSettings() []owned {
	return slices.Concat(
		ownedBy("docker0 has the first address of the host's part of pod_cidr", "Set pod_subnet in the host's block.", "=bip"),
		ownedBy("pods of Kubernetes have a network of their own", useNothing, "=bridge"),
		ownedBy(whyCgroups, useCgroups, "=exec-opts"),
		ownedBy("it would let containers share addresses with docker0", useNothing, "=fixed-cidr"),
		ownedBy("the service's own -H flag names them; dockerd refuses both", "Write a drop-in for docker.service.", "=hosts"),
		ownedBy(whyAttribute, "Set runtime.live_restore.", "=live-restore"),
		ownedBy("it is the network's", "Set network.mtu.", "=mtu"),
		ownedBy("they have an attribute of their own", "Set mirrors in the block registry \"docker.io\".", "=registry-mirrors"),
	)
}
