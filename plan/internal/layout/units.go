package layout

import (
	"path"
	"strings"

	"github.com/kinstall/kinstall/plan/resource"
)

// BIRD's configuration, unit and route metric.
const (
	BirdConfig = "/etc/kinstall/bird.conf"
	BirdUnit   = "bird.service"
	BirdMetric = 32 // BIRD's default metric for the routes that it installs
)

// The control plane's static pods and kubeconfigs.
const (
	APIServerPod  = "kube-apiserver"
	ControllerPod = "kube-controller-manager"
	SchedulerPod  = "kube-scheduler"

	ControllerConfig = "/etc/kubernetes/controller-manager.conf"
	SchedulerConfig  = "/etc/kubernetes/scheduler.conf"
)

// EtcdUnit is the resource ID of etcd's systemd unit.
const EtcdUnit = "unit:" + EtcdService

// EtcdService is the name of etcd's systemd unit.
const EtcdService = "etcd.service"

// The units of HAProxy, of a node's local load balancer, and of an API server's proxy for etcd.
const (
	HaproxyUnit   = "haproxy.service"
	LocalUnit     = "kinstall-balancer.service"
	EtcdProxyUnit = "kinstall-etcd-proxy.service"
)

// The kubelet.
const (
	// KubeletUnit is the kubelet's systemd unit.
	KubeletUnit       = "kubelet.service"
	KubeletConfig     = "/var/lib/kubelet/config.yaml"
	KubeletLogins     = "/var/lib/kubelet/config.json"
	KubeletKubeconfig = "/etc/kubernetes/kubelet.conf"
)

// kube-proxy's unit and configuration.
const (
	KubeProxyUnit   = "kube-proxy.service"
	KubeProxyConfig = "/var/lib/kube-proxy/config.yaml"
)

// NetworkUnit is the unit that sets up the pod network's routes and firewall rules.
const NetworkUnit = "kinstall-network.service"

// UnitID returns the resource ID of a systemd unit.
func UnitID(name string) resource.ID { return resource.NewID(resource.KindUnit, name) }

// NginxUnit is the name of nginx's systemd unit.
const NginxUnit = "nginx.service"

// Open vSwitch's unit, files and interfaces.
const (
	SwitchUnit    = "kinstall-openvswitch.service"
	SwitchDaemon  = "ovs-vswitchd.service"
	SwitchScript  = "/usr/local/lib/kinstall/openvswitch.sh"
	SwitchFlows   = "/etc/kinstall/openvswitch.flows"
	SwitchNoKmod  = "/etc/modprobe.d/kinstall-openvswitch.conf"
	SwitchPackage = "openvswitch-switch"

	// PodSwitch is the switch that sends pod traffic into and out of the tunnels. A veth pair
	// connects it to the pods' Linux bridge: PodPort is the end in the switch, and PodCable is the
	// end in the bridge.
	PodSwitch  = "br0"
	TunnelPort = "tunnel0"
	PodPort    = "pods0"
	PodCable   = "ovs0"
	// UnderlaySwitch is the Open vSwitch bridge for the userspace datapath. It has the physical
	// interface and the IP address that the tunnels use.
	UnderlaySwitch = "br-underlay"

	// PodBridge is the Linux bridge that the CNI plugin attaches pods to.
	PodBridge = "cni0"

	TunDevice = "/dev/net/tun"
)

// The systemd units of the container runtimes.
const (
	ContainerdUnit = "containerd.service"
	// DockerUnit is the unit of Docker's daemon.
	DockerUnit = "docker.service"
)

// UnitOfDropIn returns the unit that a drop-in file belongs to, or "" for any other resource.
func UnitOfDropIn(id resource.ID) resource.ID {
	unit, ok := strings.CutSuffix(path.Dir(id.Name()), ".d")
	if !ok || id.Kind() != resource.KindFile || path.Dir(unit) != UnitDirectory {
		return ""
	}
	return UnitID(path.Base(unit))
}

// PodID is the ID of a static pod.
func PodID(pod string) resource.ID { return resource.StaticPod{Path: ManifestPath(pod)}.ID() }

// The unit and files of keepalived.
const (
	// KeepalivedUnit is the unit of keepalived, which moves the virtual IP between the load
	// balancer's hosts.
	KeepalivedUnit = "keepalived.service"

	KeepalivedConfig = "/etc/keepalived/keepalived.conf"
	// KeepalivedAuth holds the password line of the configuration. Only root may read it.
	KeepalivedAuth   = "/etc/keepalived/kinstall-password.conf"
	KeepalivedScript = "/usr/local/lib/kinstall/keepalived.sh"
	// KeepalivedInterface is the file that names keepalived's network interface. The host
	// regenerates it each time keepalived starts, so keepalived still works after the interface is
	// renamed. RHEL's SELinux policy lets keepalived read only the files in /run whose path starts
	// with /run/keepalived.
	KeepalivedInterface = "/run/keepalived-kinstall.conf"
)
