// Package fact defines the queries that kinstall sends to a host, and their answers. It holds only
// data, and does no I/O.
//
// Each resource lists its Queries. All queries of a host run in one remote command, and the answers
// form a Set. A missing answer is an error, and never means that the queried object is absent. A
// Set returns ErrNotObserved if a query has no answer, and an answer with Exists == false if the
// object does not exist.
package fact

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
)

// Kind is the type of a Query.
type Kind string

// The types of queries. The probe script on the host answers the types from KindFile to
// KindPodView. The API servers answer KindNode, KindPods, KindObject and KindDeprecated. etcd
// answers KindEtcd, KindEtcdAccess and KindEtcdMembers.
const (
	KindFile     Kind = "file"     // Name: absolute path (file, directory or link)
	KindUnit     Kind = "unit"     // Name: systemd unit with suffix
	KindPackage  Kind = "package"  // Name: the Debian name of a distribution package
	KindSysctl   Kind = "sysctl"   // Name: dotted key
	KindModule   Kind = "module"   // Name: kernel module
	KindRoute    Kind = "route"    // Name: destination prefix, or the result of RouteOfMetric
	KindRoutes   Kind = "routes"   // Name: the result of RoutesOfMetric
	KindFirewall Kind = "firewall" // Name: iptables rule specification, see resource.FirewallRule
	KindSwitch   Kind = "switch"   // Name: bridge of Open vSwitch
	KindImage    Kind = "image"    // Name: image reference in containerd's k8s.io namespace
	// KindDockerImage queries an image in Docker. Query.Name is the image reference.
	KindDockerImage Kind = "dockerimage"
	KindPath        Kind = "path"     // Name: another host's IP address
	KindNeighbor    Kind = "neighbor" // Name: an IP address that may be in use
	// KindEtcdData queries which etcd member and cluster the data on a host belongs to. Query.Name
	// is the directory of the write-ahead log.
	KindEtcdData Kind = "etcddata"
	// KindCertificates queries the certificates in a PEM file, which may also hold a private key.
	// Query.Name is the file's path.
	KindCertificates Kind = "certificates"
	// KindKeyring queries a file with encryption keys. Query.Name is the file's path. The answer
	// describes the keys, and never contains their secrets.
	KindKeyring Kind = "keyring"
	// KindCondition runs Query.Script, which tests a condition on the host. Query.Name identifies
	// the script.
	KindCondition Kind = "condition"
	// KindStaticPod queries the state of a static pod. Query.Name is the pod's name in its
	// manifest, such as "kube-apiserver".
	KindStaticPod Kind = "staticpod"
	// KindPodView tests network connectivity from a DaemonSet's pod on the host. Query.Name is the
	// DaemonSet's NAMESPACE/NAME.
	KindPodView Kind = "podview"
	KindNode    Kind = "node" // Name: Kubernetes node
	// KindPods queries the pods of an application. Query.Name is NAMESPACE/APP, where APP is the
	// value of the pods' k8s-app label.
	KindPods   Kind = "pods"
	KindObject Kind = "object" // Name: GROUP/VERSION/KIND/NAMESPACE/NAME
	// KindWorkload queries whether the pods of a workload, such as a Deployment, are ready.
	// Query.Name has the same form as for KindObject.
	KindWorkload Kind = "workload"
	// KindNetworkPolicies queries the network policies of all namespaces. Query.Name is unused.
	KindNetworkPolicies Kind = "networkpolicies"
	KindEtcd            Kind = "etcd" // Name: prefix of keys, with a slash at its end
	// KindEtcdAccess queries etcd's users and roles. Query.Name is unused.
	KindEtcdAccess Kind = "etcdaccess"
	// KindEtcdMembers queries etcd's member list. Query.Name is unused.
	KindEtcdMembers Kind = "etcdmembers"
	// KindDeprecated queries which deprecated APIs clients have requested from one API server.
	// Query.Name is the host of that server.
	KindDeprecated Kind = "deprecated"
	// KindStored queries etcd for how the objects of an API resource are encrypted. Query.Name is
	// the API resource, such as "secrets".
	KindStored Kind = "stored"
)

// Query is one request for a fact. The zero values of the optional fields request the least data.
type Query struct {
	Kind Kind
	Name string
	// WantSHA256 is the lower-case hex digest of the desired content. The host returns its content
	// only if that content has a different digest.
	//
	// In a routes query, the content is the sorted lines "DESTINATION via GATEWAY", each followed
	// by a newline. The host adds the lines in Args to its own routes before it computes the
	// digest.
	WantSHA256 string
	// In a file query, set Content to request the file's content. The field must never be set for a
	// file that holds a secret. In a unit query, Content requests Unit.Denial even if the unit runs.
	Content bool
	// The field Block applies to file queries. If it is true, WantSHA256 is compared only with the
	// section that kinstall manages in the file, including the section's marker lines.
	Block bool
	// The field Trusted applies to file queries. If it is true, the host may return a previously
	// recorded digest, provided that the file's size, mtime, ctime and inode are unchanged. The
	// host then need not hash binaries of a hundred megabytes.
	Trusted bool
	// Args holds additional arguments, whose meaning depends on q.Kind:
	//   - KindPodView: the Service addresses of the API and of the cluster DNS ("-" for none), a
	//     DNS name that resolves to the pods, and the addresses of further pods
	//   - KindFirewall: the table, the chain, and the iptables arguments of the rule
	//   - KindSwitch: the path of the file with the desired flows, if flows are to be compared
	//   - KindStaticPod: the pod's namespace, and the node name, which is the suffix of the pod's
	//     name
	//   - KindRoutes: lines that the host includes in the digest as if it had those routes
	//   - KindCondition: the script's arguments
	//   - KindObject: another field manager, whose fields the apply takes over
	Args []string
	// Script is the shell script of a condition query. It runs on the host and must not change
	// anything. Its output is the answer, and is empty if the check passes.
	Script string
	// Size is the size of the ping packets in a path query, in bytes and including the IP header.
	Size int
	// The field Pods applies to node queries. It requests the list of pods that a drain would evict
	// from the node.
	Pods bool
	// Manifest is the desired object of an object query, as JSON. It is sent in a server-side dry
	// run. The fields in Ignore keep their live values.
	Manifest []byte
	Ignore   [][]string
}

// A Key identifies the subject of a query. Queries with equal keys are merged.
type Key struct {
	Kind Kind
	Name string
}

// Key returns the query's key.
func (q Query) Key() Key { return Key{q.Kind, q.Name} }

// File is the answer to a file query.
type File struct {
	Exists bool
	Type   string // "file", "directory", "link" or "other"
	Mode   uint32 // permission bits with setuid, setgid, sticky: 0o7777
	Owner  string // user name, or number where there is no name
	Group  string
	Size   int64
	SHA256 string // set only for a regular file
	// Content is set if it was requested and its digest differs from the desired one. HasContent
	// distinguishes an empty file from content that was not fetched.
	Content    []byte
	HasContent bool
	// ContentLeftOut is set if the content was requested and differs, but is too large to fetch.
	ContentLeftOut bool
	// BlockAsWanted is true if the query had Block set, and kinstall's section of the file has the
	// desired content.
	BlockAsWanted bool
	Target        string // set only for a symbolic link
	// MTime is when the content was last written. CTime is when the file was last written, renamed
	// or had its attributes changed. Both use the host's clock.
	MTime, CTime time.Time
}

// Package is the answer to a package query.
type Package struct {
	Installed bool
	Version   string
}

// Path is the answer to a path query, which pings another host with packets that must not be
// fragmented. All fields are zero if no ping gets a reply, or if the pings can't be sent.
type Path struct {
	Answers bool // true if small packets get a reply
	Fits    bool // true if packets of the requested size get a reply
	Largest int  // if Fits is false, the largest packet size that got a reply; 0 if unknown
}

// Neighbor is the answer to a neighbor query.
type Neighbor struct {
	// MAC is the hardware address of the machine that uses the queried IP address on one of the
	// host's local networks. It is "" if no other machine uses that IP address.
	MAC string
}

// Value is the answer to a sysctl, module or firewall query.
type Value struct {
	Exists bool
	Value  string
}

// Loadable is the value of a module that is available but not loaded.
const Loadable = "loadable"

// Unlisted is the value of a kernel module whose state is unknown. The module was not
// found, but it may be built into the kernel, because the host has no list of built-in modules.
const Unlisted = "unlisted"

// Route is the answer to a route query, from `ip route show exact PREFIX`.
type Route struct {
	Exists bool
	Via    string // next hop; "" for a directly connected network
	Device string
}

// RouteOfMetric returns the Query.Name that selects the route with this destination and metric. If
// a name has only a destination, it selects the route that packets actually take.
func RouteOfMetric(destination string, metric int) string {
	return fmt.Sprintf("%s metric %d", destination, metric)
}

// RoutesOfMetric returns the query name for all IPv4 and IPv6 routes with this metric in the main
// table.
func RoutesOfMetric(metric int) string { return fmt.Sprintf("metric %d", metric) }

// Routes is the answer to a routes query.
type Routes struct {
	AsWanted bool        // true if the routes match Query.WantSHA256; the list below is then empty
	Routes   []HostRoute // all routes with the metric
}

// Switch is the answer to a switch query.
type Switch struct {
	Exists   bool // also false if Open vSwitch is not installed or does not answer
	Datapath string
	FailMode string
	Ports    map[string]SwitchPort // by name
	// Flows lists the differences between the switch's active flows and the file of desired flows,
	// as ovs-ofctl diff-flows prints them. "-" marks a flow that is only in the switch, and "+"
	// marks a flow that is only in the file. If the comparison fails, Flows has one line with the
	// reason.
	Flows []string
}

// SwitchPort is a port of a switch. Error is the error that Open vSwitch reports for the port.
type SwitchPort struct {
	Type    string
	Options map[string]string
	Error   string
}

// Image is the answer to an image query.
type Image struct {
	// Observable is false when containerd or Docker does not answer yet.
	Observable bool
	Exists     bool
	Digest     string // "sha256:…": the target digest in containerd, or the image ID in Docker
}

// Taint is a taint of a Kubernetes node.
type Taint struct {
	Key    string
	Value  string
	Effect string
}

// Node is the answer to a node query.
type Node struct {
	Exists      bool
	Labels      map[string]string
	Annotations map[string]string
	Taints      []Taint
	PodCIDRs    []string
	// Unschedulable is true if the node is cordoned. The field Cordon holds the reason why kinstall
	// cordoned the node, or "" if someone else cordoned it.
	Unschedulable bool
	Cordon        string
	// Pods lists the pods that a drain would evict, sorted. It is set only if Query.Pods is true.
	Pods []NodePod
	// Networked lists all of the node's pods that use the pod network, under the same condition.
	Networked []NodePod
	// Ready is the status of the node's Ready condition. Reason and Message explain it.
	Ready           bool
	Reason, Message string
	// Pressure lists the node's active pressure conditions, each with the kubelet's message:
	// "DiskPressure: kubelet has disk pressure".
	Pressure []string
	// Heartbeat is the time of the kubelet's last heartbeat, by the node's clock.
	Heartbeat time.Time
	// Kubelet is the version of the kubelet that last registered the node, without v. It is "" if
	// none is reported yet.
	Kubelet string
	// MachineID is the /etc/machine-id of the machine that last reported the node's status.
	MachineID string
}

// NodePod is a pod on a node.
type NodePod struct {
	Namespace, Name string
	// Bare is true if no controller would recreate the pod. EmptyDir is true if the pod has an
	// emptyDir volume, whose data an eviction deletes.
	Bare, EmptyDir bool
	// HostPort is true if a container has a hostPort.
	HostPort bool
	// Budget is the disruption budget that currently forbids evicting the pod, or "".
	Budget string
}

// String is the pod's name with its namespace: "default/web-1".
func (p NodePod) String() string { return p.Namespace + "/" + p.Name }

// Trouble describes why the node is not ready, or its disk, memory or PID pressure. It returns ""
// for a healthy node.
func (n Node) Trouble() string {
	switch {
	case n.Ready:
		return strings.Join(n.Pressure, "; ")
	case n.Message != "":
		return "NotReady: " + n.Message
	case n.Reason != "":
		return "NotReady: " + n.Reason
	}
	return "NotReady: the kubelet has not reported its status"
}

// Object is the answer to an object query. It has the live object and the result of a server-side
// dry run, as YAML without the fields that the server manages.
type Object struct {
	Exists  bool
	Live    string
	Planned string
	// The field Refused holds the reason why the API server currently rejects the object. If it is
	// set, the field Planned is empty.
	Refused string
	// The field Managed is true if kinstall owns some of the object's fields. The field Applied
	// holds the digest of the manifest that kinstall last applied, or "" if an older version did
	// not record it.
	Managed bool
	Applied string
	// Differences maps the path of each field that an apply would change ("spec.ports.0.port") to a
	// digest of its old and new value.
	Differences map[string]string

	UID           string
	ClusterScoped bool
	// The field Failed holds the reason why the object could not be checked, for example because a
	// webhook is down. Such a failure may be temporary, whereas an error in the field Refused needs
	// a change to the manifest.
	Failed string
	// Immutable is true if the API server rejects the object because an immutable field would
	// change.
	Immutable bool
	// Release is the Helm release that owns the live object, as NAMESPACE/NAME.
	Release string
	// TakenFrom names another field manager whose fields an apply would take over, or is "".
	TakenFrom string
	// Managers lists the other field managers whose values an apply would overwrite.
	Managers []string
	// GitOps names the tool that reconciles the live object, such as "Flux", or is "".
	GitOps string
	// Finalizers lists the finalizers that keep the object Terminating, or is "".
	Finalizers string
	// Deletes lists the volumes that Kubernetes deletes if the object is changed as planned.
	Deletes []string
}

// Workload is the readiness of an object's pods.
type Workload struct {
	Trouble string // "" if all desired pods are ready
	// Hopeless is true if waiting won't help: a Job has failed, or a pod can never start.
	Hopeless bool
}

// NetworkPolicies summarizes the network policies of the whole cluster.
type NetworkPolicies struct {
	Count      int
	Namespaces []string // the namespaces that have policies, sorted
	// The field Enforced is true if the cluster runs a network policy controller that kinstall
	// recognizes.
	Enforced bool
}

// Etcd is the answer to a KindEtcd query: the etcd keys that have a given prefix.
type Etcd struct {
	Keys map[string]string // maps each full key to its value
}

// EncryptedPrefix begins all values in etcd that an API server encrypted.
const EncryptedPrefix = "k8s:enc:"

// Stored describes how the objects of an API resource are encrypted in etcd. Each stored
// value begins with a prefix. For an encrypted value, the prefix ends with the name of the
// encryption key. For an unencrypted value, the prefix is "", or "{" for JSON.
//
// The fields First and Last hold the prefixes of the first and the last value in sorted order. If
// these two are equal, all values have the same prefix. Count is the number of objects.
type Stored struct {
	Count       int64
	First, Last string
	// WrongKey is set if pki.dir has a key with the right name for a stored value, but that key
	// does not decrypt the value. It holds the value's prefix, which includes the key's name.
	WrongKey string
}

// All reports whether every object's value in etcd begins with the given prefix. If the
// prefix is "", it reports whether every object is unencrypted.
func (s Stored) All(prefix string) bool {
	if s.Count == 0 {
		return true
	}
	if prefix == "" {
		return s.First == s.Last && !strings.HasPrefix(s.First, EncryptedPrefix)
	}
	return s.First == prefix && s.Last == prefix
}

// EtcdGrant is a permission of an etcd role.
type EtcdGrant struct {
	// Mode is "read", "write" or "readwrite".
	Mode string
	// Key is the first key, and End is the exclusive end of the range. End is "" for a single key.
	Key, End string
}

// SameKeys reports whether both grants cover the same keys.
func (g EtcdGrant) SameKeys(other EtcdGrant) bool { return g.Key == other.Key && g.End == other.End }

// String formats the grant: "readwrite /coreos.com/network/*" for all keys with a prefix, or "read
// health" for a single key.
func (g EtcdGrant) String() string {
	switch {
	case g.End == "":
		return g.Mode + " " + g.Key
	case g.End == EtcdPrefixEnd(g.Key):
		return g.Mode + " " + g.Key + "*"
	}
	return fmt.Sprintf("%s %s to %q", g.Mode, g.Key, g.End)
}

// EtcdPrefixEnd returns the exclusive end of the range of keys with a prefix. The prefix must end
// with an ASCII character, usually a slash.
func EtcdPrefixEnd(prefix string) string {
	end := []byte(prefix)
	if len(end) > 0 {
		end[len(end)-1]++
	}
	return string(end)
}

// EtcdAccess holds etcd's users and roles.
type EtcdAccess struct {
	Enabled bool // authentication is enabled
	Users   map[string][]string
	Roles   map[string][]EtcdGrant
}

// DeprecatedAPI is an API that a later release removes.
type DeprecatedAPI struct {
	Group, Version, Resource string // Group is "" for the core group
	Removed                  string // the first release without it: "1.36"
}

// String is the API's name: "flowschemas.v1beta3.flowcontrol.apiserver.k8s.io".
func (a DeprecatedAPI) String() string {
	name := a.Resource + "." + a.Version
	if a.Group != "" {
		name += "." + a.Group
	}
	return name
}

// Deprecated holds the sorted list of deprecated APIs that clients have requested from one
// API server since it started. If the list could not be read, Err holds the reason.
type Deprecated struct {
	APIs []DeprecatedAPI
	Err  string
}

// EtcdMember is an entry of etcd's own list of members.
type EtcdMember struct {
	ID       uint64
	Name     string   // "" if the member was added but has never started
	PeerURLs []string // "https://10.27.53.32:2380"
	// ClientURLs is empty until the member has started for the first time.
	ClientURLs []string
	Learner    bool
	// Healthy means that the member answered and has a leader. It is false if the member was not
	// queried.
	Healthy bool
	// Size is the size of the member's database, and Quota its limit, in bytes. Both are 0 if the
	// member did not answer. etcd reports the quota since 3.6.
	Size, Quota int64
	// InUse is the part of Size that a defragmentation would keep.
	InUse int64
}

// EtcdMembers is etcd's list of members, sorted by name and ID.
type EtcdMembers struct {
	Members   []EtcdMember
	ClusterID uint64 // 0 if it is not known
	Leader    uint64 // the ID of the member that leads, 0 for none
	Revision  int64  // 0 if it is not known
	// Quorum is true if a majority of the etcd members has confirmed the list. Otherwise the list
	// is one member's local copy, and may be outdated.
	Quorum bool
	// The field Full is true if a database has reached its quota. etcd then rejects writes until
	// the NOSPACE alarm is disarmed.
	Full bool
	// Alarms lists all active alarms: "CORRUPT on wudang".
	Alarms []string
}

// Certificates holds the certificates in a file. Other content of the file, such as a private key,
// stays on the host.
type Certificates struct {
	Exists bool // the file exists, after following links
	Link   bool // the path is that of a symbolic link
	PEM    []byte
}

// EtcdData identifies the member and the cluster that a data directory belongs to. The IDs come
// from the first records of the write-ahead log. Both are 0 if there is no log.
type EtcdData struct {
	MemberID, ClusterID uint64
	// Damaged is true if the first records of the write-ahead log can't be parsed. Both IDs are
	// then 0.
	Damaged bool
}

// Known reports whether a write-ahead log exists and contains a member ID.
func (d EtcdData) Known() bool { return d.MemberID != 0 }

// Host holds the facts that are collected from every host without a query.
type Host struct {
	Hostname     string
	Time         time.Time // the host's clock when the probe began
	OS           string    // ID of os-release: "debian"
	OSVersion    string    // VERSION_ID
	OSLike       []string  // ID_LIKE: the distributions that this one derives from
	OSName       string    // PRETTY_NAME
	Kernel       string
	Architecture string // from dpkg or uname, converted to Go's name: "amd64"
	MachineID    string
	CPUs         int
	MemoryBytes  int64
	SwapActive   []string         // devices and files in use, from /proc/swaps
	SwapUnits    []string         // swap units, and services that are known to turn swap on at boot
	CgroupV1     bool             // /sys/fs/cgroup is the legacy or hybrid hierarchy
	CgroupV2     bool             // /sys/fs/cgroup is the unified hierarchy
	DiskFree     map[string]int64 // bytes free at /, /var/tmp, /var/lib and data directories that have their own file system
	DiskUsed     map[string]int   // percentage of disk space used at the same paths
	Listening    map[int]string   // TCP port → process name ("" if unknown)
	ListeningUDP map[int]string   // UDP port → process name ("": unknown, or the kernel)
	Addresses    []string         // the host's own IP addresses
	// Interfaces maps each interface to its IPv4 addresses with prefix lengths: "docker0" →
	// "10.1.10.1/24".
	Interfaces map[string][]string
	Networks   []string        // the directly connected networks, which are reachable without a router
	Links      map[string]Link // all interfaces, by name
	// Holders maps each IPv4 and IPv6 address to its interface.
	Holders map[string]string
	// Interface is the interface that has the host's inventory address, and MTU is its MTU.
	Interface string
	MTU       int
	Routes    []HostRoute // the IPv4 routes of the main table
	// Sysctls are the assignments in the files that set kernel parameters at
	// boot, in the order in which they take effect (sysctl.d(5)).
	Sysctls []SysctlLine
	// Duplicate is the MAC address of another machine that uses this host's IP address. It is "" if
	// there is no such machine. It is also "" if the check was skipped, because arping is missing
	// or the host is already installed.
	Duplicate string
	State     State
	// BootID is the kernel's ID for this boot. Uptime is the time from boot until Time, accurate to
	// a hundredth of a second.
	BootID string
	Uptime time.Duration
}

// Link is a network interface.
type Link struct {
	MTU    int
	Master string // the bridge that this interface is attached to, or ""
}

// HostRoute is an entry of a routing table.
type HostRoute struct {
	Destination string // prefix
	Route
}

// SysctlLine is one assignment in a sysctl configuration file. Key uses dots as separators, not
// slashes.
type SysctlLine struct {
	File, Key, Value string
}

// ErrNotObserved is returned for a query that was not sent or not answered.
var ErrNotObserved = errors.New("not observed")

// Set holds the answers of one host (or of the cluster's API).
type Set struct {
	Host    Host
	answers map[Key]any
}

// NewSet returns an empty set for a host.
func NewSet(host Host) Set { return Set{Host: host, answers: map[Key]any{}} }

// Put stores the answer to a query. The value must have the Go type that belongs to key.Kind, such
// as File for KindFile.
func (s Set) Put(key Key, value any) { s.answers[key] = value }

// Has reports whether a query was answered.
func (s Set) Has(key Key) bool { return s.answers[key] != nil }

// Answer returns the answer to a query of any kind, or nil.
func (s Set) Answer(key Key) any { return s.answers[key] }

// Len is the number of answers.
func (s Set) Len() int { return len(s.answers) }

// get returns the answer to a query as type T. It takes the map of answers instead of the Set,
// because passing a Set would copy its large Host field on every lookup.
func get[T any](answers map[Key]any, kind Kind, name string) (T, error) {
	var zero T
	value := answers[Key{kind, name}]
	if value == nil {
		return zero, fmt.Errorf("%s %s: %w", kind, name, ErrNotObserved)
	}
	answer, ok := value.(T)
	if !ok {
		return zero, fmt.Errorf("%s %s: answer has type %T", kind, name, value)
	}
	return answer, nil
}

// File returns the answer about a path.
func (s Set) File(path string) (File, error) { return get[File](s.answers, KindFile, path) }

// Unit returns the answer about a systemd unit.
func (s Set) Unit(name string) (Unit, error) { return get[Unit](s.answers, KindUnit, name) }

// Package returns the answer about a package.
func (s Set) Package(name string) (Package, error) { return get[Package](s.answers, KindPackage, name) }

// Sysctl returns the value of a kernel parameter.
func (s Set) Sysctl(key string) (Value, error) { return get[Value](s.answers, KindSysctl, key) }

// Path returns the result of pinging another host's address: which packet sizes reach that host.
func (s Set) Path(address string) (Path, error) { return get[Path](s.answers, KindPath, address) }

// Neighbor returns which machine on the host's local networks has an IP address.
func (s Set) Neighbor(address string) (Neighbor, error) {
	return get[Neighbor](s.answers, KindNeighbor, address)
}

// Module tells whether a kernel module is loaded or built in.
func (s Set) Module(name string) (Value, error) { return get[Value](s.answers, KindModule, name) }

// Route returns the host's route to a destination.
func (s Set) Route(destination string) (Route, error) {
	return get[Route](s.answers, KindRoute, destination)
}

// Pod returns the answer about a static pod.
func (s Set) Pod(name string) (Pod, error) { return get[Pod](s.answers, KindStaticPod, name) }

// Routes returns all routes that have a given metric. Call RoutesOfMetric to build the name
// argument from the metric.
func (s Set) Routes(name string) (Routes, error) { return get[Routes](s.answers, KindRoutes, name) }

// Switch returns the answer about a bridge of Open vSwitch.
func (s Set) Switch(name string) (Switch, error) { return get[Switch](s.answers, KindSwitch, name) }

// Firewall returns whether an iptables rule exists.
func (s Set) Firewall(name string) (Value, error) { return get[Value](s.answers, KindFirewall, name) }

// DockerImage returns the answer about an image of Docker.
func (s Set) DockerImage(ref string) (Image, error) {
	return get[Image](s.answers, KindDockerImage, ref)
}

// Image returns the answer about an image reference.
func (s Set) Image(ref string) (Image, error) { return get[Image](s.answers, KindImage, ref) }

// Node returns the answer about a Kubernetes node.
func (s Set) Node(name string) (Node, error) { return get[Node](s.answers, KindNode, name) }

// NodesKey is the key of all Node objects, by name. Any query of the kind KindNode adds this answer.
var NodesKey = Key{Kind: "nodes"}

// Nodes returns all Node objects by name, or nil if no node was queried.
func (s Set) Nodes() map[string]Node {
	nodes, _ := s.answers[NodesKey].(map[string]Node)
	return nodes
}

// Object returns the answer about a Kubernetes object.
func (s Set) Object(name string) (Object, error) { return get[Object](s.answers, KindObject, name) }

// Etcd returns the keys below a prefix.
func (s Set) Etcd(prefix string) (Etcd, error) { return get[Etcd](s.answers, KindEtcd, prefix) }

// EtcdAccess returns etcd's users and roles.
func (s Set) EtcdAccess() (EtcdAccess, error) {
	return get[EtcdAccess](s.answers, KindEtcdAccess, "")
}

// Deprecated returns the deprecated APIs that clients have requested from a host's API
// server.
func (s Set) Deprecated(host string) (Deprecated, error) {
	return get[Deprecated](s.answers, KindDeprecated, host)
}

// EtcdData returns the member and the cluster that a directory of write-ahead logs belongs to.
func (s Set) EtcdData(directory string) (EtcdData, error) {
	return get[EtcdData](s.answers, KindEtcdData, directory)
}

// Certificates tells which certificates are in a file.
func (s Set) Certificates(path string) (Certificates, error) {
	return get[Certificates](s.answers, KindCertificates, path)
}

// Condition returns the output lines of the named KindCondition query's script.
func (s Set) Condition(name string) ([]string, error) {
	return get[[]string](s.answers, KindCondition, name)
}

// Keyring returns the description of the keys in a file, without the keys themselves.
func (s Set) Keyring(path string) (Value, error) { return get[Value](s.answers, KindKeyring, path) }

// Workload returns the readiness of an object's pods.
func (s Set) Workload(name string) (Workload, error) {
	return get[Workload](s.answers, KindWorkload, name)
}

// NetworkPolicies returns the summary of the cluster's network policies.
func (s Set) NetworkPolicies() (NetworkPolicies, error) {
	return get[NetworkPolicies](s.answers, KindNetworkPolicies, "")
}

// Stored returns how the objects of an API resource are stored in etcd.
func (s Set) Stored(resource string) (Stored, error) {
	return get[Stored](s.answers, KindStored, resource)
}

// With returns a copy of the set in which the answer for the given key is replaced.
func (s Set) With(key Key, value any) Set {
	other := NewSet(s.Host)
	maps.Copy(other.answers, s.answers)
	other.Put(key, value)
	return other
}

// EtcdMembersKey is the key of etcd's member list in a Set.
var EtcdMembersKey = Key{Kind: KindEtcdMembers}

// EtcdMembers returns etcd's member list, or ErrNotObserved if etcd did not answer.
func (s Set) EtcdMembers() (EtcdMembers, error) {
	return get[EtcdMembers](s.answers, KindEtcdMembers, "")
}
