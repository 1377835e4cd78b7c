package plan

import (
	"net/netip"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/addon"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/podnetwork"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/rolling"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/rollout"
)

// This file re-exports types, constants and functions from the packages below plan/internal.

// Rule is a reason why one step waits for another.
type Rule = order.Rule

// ChecksumFormat is the format of a checksum file.
type ChecksumFormat = component.ChecksumFormat

// Checksum is the official file that lists a release's SHA-256.
type Checksum = component.Checksum

// Release is one file that kinstall downloads: software or an image archive.
type Release = component.Release

// WorkloadEffect is the worst effect of a plan on one of the user's workloads or Services.
type WorkloadEffect = workload.Effect

// Protection holds the limits that a run must keep for the user's workloads and Services.
type Protection = workload.Protection

// Reversibility says whether a minor upgrade can be undone.
type Reversibility = upgrade.Reversibility

// SourceTest finds out whether the network between two hosts drops packets from a pod's address.
type SourceTest = preflight.SourceTest

// Departure is a host that is being removed from the cluster.
type Departure = model.Departure

// Observation is the observed state of one host.
type Observation = model.Observation

// Observed holds the observed state of all hosts and of the cluster's API.
type Observed = model.Observed

// Item is a step together with the change that the step needs.
//
// Callers may assign to the fields of the step and of the change. They must not modify the data
// that a slice or pointer field refers to, because the plan shares that data.
type Item = model.Item

// Problem is a finding that must be fixed before the plan can be applied.
type Problem = model.Problem

// StepID names a step: HOST/RESOURCE-ID.
type StepID = model.StepID

// Step is one resource on one host, with its dependencies.
type Step = model.Step

// AddressRow holds the addresses and pod subnets that are assigned to one host.
type AddressRow = model.AddressRow

// Authorities gives Compile access to the pki directory. A CA that does not exist yet has no
// content.
type Authorities = component.Authorities

// SSHLogin describes the SSH login to a host. It includes the restrictions of the host's sshd that
// kinstall detected, such as refused port forwarding.
type SSHLogin = model.SSHLogin

// SSHSetting is a setting that a host's sshd uses, with the location where it is configured.
type SSHSetting = model.SSHSetting

// Rollout describes how a service is updated on a running cluster: its rolling update group and its
// health checks. The instances of a group change one after another. Rollout is only data. Package
// rollout decides when each instance may change.
type Rollout = model.Rollout

// Drain describes how a load balancer stops sending connections to an API server during that
// server's update. It holds the normal configuration of the load balancer, and a configuration
// without the API server.
type Drain = model.Drain

// EtcdClient is the common name in kinstall's own etcd client certificate.
const EtcdClient = component.EtcdClient

// APIServerCertificate is the path of an API server's serving certificate.
const APIServerCertificate = layout.APIServerCertificate

// CNIConfig is the CNI configuration of the built-in pod networks.
const CNIConfig = layout.CNIConfig

// ManifestDirectory is where the kubelet finds its static pods.
const ManifestDirectory = layout.ManifestDirectory

// Prerequisite is the reason that is shown for an ordinary dependency between two steps. A
// component declares such a dependency itself, so there is no ordering rule to name.
const Prerequisite = order.Prerequisite

// BackupUnit is the base name of the systemd timer and service that take etcd snapshots.
const BackupUnit = layout.BackupUnit

// EtcdUnit is the resource ID of etcd's systemd unit.
const EtcdUnit = layout.EtcdUnit

// EtcdGuardDropIn is the systemd drop-in that prevents etcd from starting when its data is missing.
// Adding the drop-in does not restart etcd.
const EtcdGuardDropIn = layout.EtcdGuardDropIn

// KubeletUnit is the name of the kubelet's systemd unit.
const KubeletUnit = layout.KubeletUnit

// DNSPods selects the pods of the cluster DNS in a fact.KindPods query.
const DNSPods = component.DNSPods

// DNSDaemonSet identifies the DaemonSet that runs a CoreDNS pod on each node.
var DNSDaemonSet = component.DNSDaemonSet

// CodeNetworkUnchecked is the code of the risk that an apply does not check the pod network.
const CodeNetworkUnchecked = podnetwork.CodeUnchecked

// CheckPods selects the pods that test the pod network in a fact.KindPods query.
const CheckPods = component.CheckPods

// RepairUnit is the name of the systemd unit that restores routes and names on a host.
const RepairUnit = layout.RepairService

// KeepalivedUnit is the name of keepalived's systemd unit.
const KeepalivedUnit = layout.KeepalivedUnit

// The cluster's CAs and its service account signing key, as named in the pki directory.
const (
	AuthorityKubernetes     = layout.AuthorityKubernetes
	AuthorityEtcd           = layout.AuthorityEtcd
	AuthorityFrontProxy     = layout.AuthorityFrontProxy
	AuthorityServiceAccount = layout.AuthorityServiceAccount
)

// Ports that kinstall's components listen on.
const (
	APIServerPort  = layout.APIServerPort
	EtcdClientPort = layout.EtcdClientPort
	EtcdPeerPort   = layout.EtcdPeerPort
)

// The formats of official checksum files.
const (
	ChecksumBare = component.ChecksumBare
	ChecksumList = component.ChecksumList
)

// These drop-ins take effect at the unit's next start. Adding them restarts nothing.
const (
	DirectDropIn = layout.DirectDropIn
	ProxyDropIn  = layout.ProxyDropIn
	OOMDropIn    = layout.OOMDropIn
)

// Pseudo hosts, for steps that run on no host. A host name can't contain parentheses.
const (
	Operator = model.Operator
	Cluster  = model.Cluster
)

// The systemd units of the container runtimes.
const (
	DockerUnit = layout.DockerUnit
)

// Rendered returns the key under which OperatorFiles lists an add-on's rendered chart.
// The key is not the chart's path, because two add-ons may use the same chart.
//
// Compile reads only the first line of the content that it gets for this key. It stores a
// fingerprint of that line in the apply history, which then shows whether the chart has changed.
func Rendered(a *inventory.Addon) string {
	return component.Rendered(a)
}

// ManifestsOf returns the names of an add-on's manifests. If the add-on has a chart, the list
// includes Rendered(a).
func ManifestsOf(a *inventory.Addon) []string {
	return component.ManifestsOf(a)
}

// ReleaseOf returns the Helm release of an add-on that has a chart.
func ReleaseOf(a *inventory.Addon) resource.Release {
	return component.ReleaseOf(a)
}

// AddonOf returns the add-on that a step's resource belongs to, or "".
func AddonOf(r resource.Resource) string {
	return component.AddonOf(r)
}

// PulledImages returns the images of add-ons that nodes have to pull from a registry. The parameter
// contents maps each name that ManifestsOf returns to the content of that manifest or rendered
// chart.
func PulledImages(inv *inventory.Inventory, contents map[string][]byte) []string {
	return component.PulledImages(inv, contents)
}

// ProposeLock returns the desired lock file for an inventory. It keeps the existing entries that
// the inventory still needs, and adds the missing entries.
//
// The parameter digests maps the location of each download to its SHA-256 (in hex), as read from
// the official checksum file. If the inventory pins a digest, the pinned digest is used instead.
//
// If the pod subnets can't be allocated, the existing subnets are kept, and Compile reports the
// error.
func ProposeLock(inv *inventory.Inventory, lock inventory.Lock, digests map[string]string) inventory.Lock {
	return component.ProposeLock(inv, lock, digests)
}

// AllocateSubnets assigns a pod subnet to every host that runs containers. A host gets the subnet
// that the inventory sets for it, or else the subnet in the lock file. The remaining hosts get the
// lowest free subnets, in the order of their names. The order of host blocks does not matter, and
// adding or removing a host never changes another host's subnet.
//
// A subnet in the lock file is ignored if it is outside the pod network. It is an error if two
// subnets overlap, if a subnet in the inventory is outside the pod network, or if there are too few
// subnets.
func AllocateSubnets(inv *inventory.Inventory, lock inventory.Lock) (map[string]netip.Prefix, error) {
	return component.AllocateSubnets(inv, lock)
}

// AllocateSubnetsV6 is AllocateSubnets for the IPv6 pod network. It returns nil unless the cluster
// is dual-stack.
func AllocateSubnetsV6(inv *inventory.Inventory, lock inventory.Lock) (map[string]netip.Prefix, error) {
	return component.AllocateSubnetsV6(inv, lock)
}

// AuthorityNames returns the names of all CAs that a cluster may have, and of the service account
// signing key.
func AuthorityNames() []string {
	return layout.AuthorityNames()
}

// Reached returns a description of how an inventory's pods reach the pods on other
// hosts. It returns "" if that is unknown.
func Reached(inv *inventory.Inventory) string {
	return model.Reached(inv)
}

// LearntRouteMetric returns the metric of the routes that the pod network's daemon installs. These
// routes lead to the pod subnets of other hosts. ok is false if the pod network has no such daemon.
func LearntRouteMetric(inv *inventory.Inventory) (metric int, ok bool) {
	return model.LearntRouteMetric(inv)
}

// NewAuthority returns the specification of a new CA or service account signing key.
func NewAuthority(inv *inventory.Inventory, name string) resource.Authority {
	return component.NewAuthority(inv, name)
}

// OperatorFiles returns the absolute paths of the local files that a plan needs, without
// duplicates. Some of the files contain secrets. For each add-on with a chart, the list also has
// the name that Rendered returns, which is not a file.
func OperatorFiles(inv *inventory.Inventory) []string {
	return component.OperatorFiles(inv)
}

// PolicyFiles returns the local files that configure the API servers. They are a subset of
// OperatorFiles. The map's value is true if the file holds secrets.
func PolicyFiles(inv *inventory.Inventory) map[string]bool {
	return component.PolicyFiles(inv)
}

// IsSecretFile reports whether plans hide the content of one of the OperatorFiles, wherever the
// inventory uses that file.
func IsSecretFile(inv *inventory.Inventory, path string) bool {
	return component.IsSecretFile(inv, path)
}

// CheckPolicies parses the local policy files in the same way as the API servers, and reports every
// error with its file and line. The parameter contents maps each path of PolicyFiles to the file's
// content. A file that is missing from the map is not checked.
func CheckPolicies(inv *inventory.Inventory, contents map[string][]byte) hcl.Diagnostics {
	return append(component.CheckPolicies(inv, contents), component.ForeignClusterIPs(inv, contents)...)
}

// Etcdctl returns the command line that runs etcdctl on a member, with the member's credentials.
func Etcdctl(inv *inventory.Inventory) string { return component.Etcdctl(inv) }

// EtcdQuota returns the inventory's limit on etcd's database size, in bytes.
func EtcdQuota(inv *inventory.Inventory) int64 {
	return preflight.EtcdQuota(inv)
}

// PortsForwarded returns the ports of a host that kinstall reaches through SSH forwarding.
func PortsForwarded(h inventory.Host) []int {
	return preflight.PortsForwarded(h)
}

// Releases returns every artifact and image archive that an inventory needs, in a fixed order. The
// locations are those that the projects publish: https://kubernetes.io/releases/download/ and the
// release pages on GitHub.
func Releases(inv *inventory.Inventory) []Release {
	return component.Releases(inv)
}

// Groups returns the rolling update groups of an inventory. In each group, one host changes first
// and must pass its health check. The other hosts then change one at a time. For components on
// workers, the inventory's rollout block sets how many hosts change at a time.
func Groups(inv *inventory.Inventory) []rollout.Group {
	return component.Groups(inv)
}

// GroupTitle returns a group's title in a plan.
func GroupTitle(name string) string {
	return component.GroupTitle(name)
}

// ProgramTitle returns the name of the component that a rolling update group changes. Several
// groups may change the same component. If an update fails in one of these groups, all of them
// stop.
func ProgramTitle(name string) string {
	return component.ProgramTitle(name)
}

// ControlPlane returns the hosts whose state files record the cluster-wide resources. These are the
// control-plane nodes. In an inventory without Kubernetes, they are the etcd members.
func ControlPlane(inv *inventory.Inventory) []*inventory.Host {
	return model.ControlPlane(inv)
}

// NewStepID returns the ID of the step that manages a resource on a host.
func NewStepID(host string, id resource.ID) StepID {
	return model.NewStepID(host, id)
}

// UsableQueries returns the API queries that show whether pods work.
func UsableQueries(inv *inventory.Inventory) []fact.Query {
	return component.UsableQueries(inv)
}

// HealthFinding is a defect of the running cluster, or a check that could not run. Unlike a
// Problem, it does not block an apply, because the apply may fix the defect.
type HealthFinding = model.HealthFinding

// Disruption is a setting change that apply makes although it can cause harm.
type Disruption = model.Disruption

// DestructiveChange is an effect of a delta that the user must see before confirming it.
type DestructiveChange = model.DestructiveChange

// Impact classifies a destructive change.
type Impact = inventory.Impact

// The impacts. See package inventory.
const (
	ImpactDataLoss    = inventory.ImpactDataLoss
	ImpactDecryption  = inventory.ImpactDecryption
	ImpactHostRemoval = inventory.ImpactHostRemoval
	ImpactCredentials = inventory.ImpactCredentials
	ImpactAPIOutage   = inventory.ImpactAPIOutage
	ImpactDisruption  = inventory.ImpactDisruption
)

// Summary counts the changes of a delta.
type Summary = apply.Summary

// Phase is a part of an apply.
type Phase = apply.Phase

// Postponed is a change that this apply does not make because a host is unreachable.
type Postponed = apply.Postponed

// History describes the earlier applies that the hosts have recorded.
type History = apply.History

// HistoryFile is the new content of fact.HistoryPath and the hosts to write it to.
type HistoryFile = apply.HistoryFile

// A Run identifies one execution of a delta.
type Run = apply.Run

// Turn is the rolling update of one service on one host.
type Turn = rolling.Turn

// KeptFile is a file that a rolling update replaces.
type KeptFile = rolling.KeptFile

// Upgrade is a version change on a running cluster.
type Upgrade = upgrade.Upgrade

// Upgraded is one piece of software whose version changes.
type Upgraded = upgrade.Upgraded

// Unusable is a failure that keeps pods from working.
type Unusable = health.Unusable

// A ContestedAddon is an add-on that another tool or person has taken over from kinstall.
type ContestedAddon = addon.Contested

// Backup is a snapshot that is stored on an etcd member.
type Backup = etcd.Backup

// RevisionBump is the least number of revisions by which a restore advances etcd.
const RevisionBump = etcd.RevisionBump

// ReleaseOwner returns who has taken over a Helm release from kinstall, or "". The second argument
// is the release's recorded fingerprint.
func ReleaseOwner(found fact.Release, recorded string) string {
	return addon.ReleaseOwner(found, recorded)
}

// NewestBackup returns the newest snapshot in the facts of an etcd host, if it has one.
func NewestBackup(member fact.Set) (Backup, bool) { return etcd.NewestBackup(member) }

// BackupTrouble returns why the last backup on an etcd host failed, or "".
func BackupTrouble(member fact.Set) string { return etcd.BackupTrouble(member) }

// MemberSince returns when a host became an etcd member, or the zero time if that is unknown.
func MemberSince(host fact.Set) time.Time { return etcd.MemberSince(host) }

// WasMember reports whether a host may still be an etcd member that kinstall installed.
func WasMember(inv *inventory.Inventory, facts fact.Set) bool { return etcd.WasMember(inv, facts) }

// LacksData reports whether a host is known to have no etcd data.
func LacksData(inv *inventory.Inventory, facts fact.Set) bool { return etcd.LacksData(inv, facts) }

// PodPeer returns the address that the network check pod on a host must be able to reach, or "".
func PodPeer(cluster fact.Set, host string) string { return health.PodPeer(cluster, host) }

// RenewalService is the systemd unit that renews a host's certificates.
const RenewalService = layout.RenewalService

// RenewsCertificates reports whether a host has the timer of RenewalService.
func RenewsCertificates(host fact.Set) bool {
	_, has := host.Host.State.Record(string(layout.UnitID(layout.RenewalTimer)))
	return has
}

// SourceRing makes each of the first hosts send to the next one.
func SourceRing(senders []SourceTest) []SourceTest { return preflight.SourceRing(senders) }

// PolicyQueries returns the queries for PolicyProblems.
func PolicyQueries() []fact.Query { return preflight.PolicyQueries() }

// PolicyProblems returns the problems that network policies would have on a new node.
func PolicyProblems(facts fact.Set) []Problem { return preflight.PolicyProblems(facts) }

// CodePublicPorts is the code of the warning about ports that face the internet.
const CodePublicPorts = preflight.CodePublicPorts

// FirewallQueries returns the queries for InternetPorts.
func FirewallQueries() []fact.Query { return preflight.FirewallQueries() }

// InternetPorts returns the warning about ports that face the internet, if there are any.
func InternetPorts(inv *inventory.Inventory, observed Observed) []Problem {
	return preflight.InternetPorts(inv, observed)
}
