package resource

import "maps"

// Kind is the first part of an ID: what sort of thing a resource is. It stands
// in hosts' states and in printed plans, so that it never changes.
type Kind string

// The kinds. Each has its Descriptor in the table below.
const (
	// On a host.
	KindFile          Kind = "file"          // File
	KindDirectory     Kind = "directory"     // Directory
	KindBlock         Kind = "block"         // Block
	KindAuthorityFile Kind = "authorityfile" // AuthorityFile
	KindCertificate   Kind = "cert"          // Certificate
	KindUnit          Kind = "unit"          // Unit
	KindStaticPod     Kind = "staticpod"     // StaticPod
	KindArtifact      Kind = "artifact"      // Artifact
	KindImage         Kind = "image"         // Image
	KindHostname      Kind = "hostname"      // Hostname
	KindSwap          Kind = "swap"          // SwapOff
	KindSysctl        Kind = "sysctl"        // Sysctl
	KindModule        Kind = "module"        // Module
	KindPackage       Kind = "package"       // Package
	KindCommand       Kind = "command"       // Command
	KindRoute         Kind = "route"         // Route
	KindStaticRoutes  Kind = "staticroutes"  // StaticRoutes
	KindInterimRoutes Kind = "interimroutes" // InterimRoutes
	KindDynamicRoutes Kind = "routes"        // DynamicRoutes
	KindFirewallRule  Kind = "firewall"      // FirewallRule
	KindFirewalldZone Kind = "firewalld"     // FirewalldZone
	KindSwitch        Kind = "switch"        // Switch
	KindLink          Kind = "link"          // Link
	KindPodMTU        Kind = "podmtu"        // PodMTU
	KindPolicyRules   Kind = "policyrules"   // PolicyRules
	KindEtcdData      Kind = "etcd-data"     // EtcdData
	KindEtcdBackup    Kind = "etcd-backup"   // EtcdBackup
	KindEtcdSnapshot  Kind = "etcd-snapshot" // EtcdSnapshot
	KindEtcdRestore   Kind = "etcd-restore"  // EtcdRestore
	KindContainers    Kind = "containers"    // Containers
	KindReset         Kind = "reset"         // Reset
	// KindRotatedCertificate is that of RotatedCertificate.
	KindRotatedCertificate Kind = "rotatedcert"
	KindJoined             Kind = "joined"      // Joined
	KindServingCertificate Kind = "servingcert" // ServingCertificate
	// KindEncryptionConfig is that of EncryptionConfig, KindEncryptionStage that of
	// EncryptionStage.
	KindEncryptionConfig Kind = "encryption"
	KindEncryptionStage  Kind = "encryption-stage"
	KindPKICopy          Kind = "pki-copy" // PKICopy
	// On the operator's machine.
	KindAuthority Kind = "authority" // Authority
	KindLockFile  Kind = "lock"      // LockFile
	// KindEncryptionKey is that of EncryptionKey.
	KindEncryptionKey Kind = "encryption-key"
	// On the cluster's API, and in its etcd.
	KindNode     Kind = "node"    // Node
	KindObject   Kind = "object"  // Object
	KindRelease  Kind = "release" // Release
	KindEtcdKeys Kind = "etcd"    // EtcdKeys
	// KindEtcdAccess is that of EtcdAccess.
	KindEtcdAccess Kind = "etcd-access"
	KindGate       Kind = "gate" // Gate
	// Changes of etcd's own list of members.
	KindEtcdLearner Kind = "etcd-learner" // EtcdLearner
	KindEtcdVoter   Kind = "etcd-voter"   // EtcdVoter
	KindEtcdMember  Kind = "etcd-member"  // EtcdRemoval
	KindDrain       Kind = "drain"        // Drain
	KindRewrite     Kind = "rewrite"      // Rewrite
	// KindWorkloadRestart is that of WorkloadRestart.
	KindWorkloadRestart Kind = "workload-restart"
	// Only remembered.
	KindHost Kind = "host" // Host
)

// Scope says where resources of a kind are.
type Scope string

// The scopes.
const (
	ScopeHost         Scope = ""              // on one host, whose state remembers it
	ScopeCluster      Scope = "cluster"       // nowhere in particular: the states of all control plane hosts remember it (see plan.ControlPlane)
	ScopeControlPlane Scope = "control plane" // only in the states of all control plane hosts: it is no thing, but known
	ScopeOperator     Scope = "operator"      // on the operator's machine, which has no state
)

// Descriptor is what has to be known of a kind besides its data and its Diff.
// How it is applied and removed stands in package provision.
type Descriptor struct {
	Scope Scope
	// Removable kinds are deleted when they leave the inventory. Of the others,
	// what hosts may rely on by now (packages, kernel parameters, the host's name)
	// or what may hold data (directories) is only forgotten; the rest is
	// remembered by no state.
	Removable bool
	// Shared kinds may be asked for by several components of one host, whose
	// edges are joined.
	Shared bool
	// RecordAtOnce kinds take so long, or disturb so much, that they must not be
	// repeated after a crash: the host's state is written right after each.
	RecordAtOnce bool
	// StartedBy is the action that starts a program anew, for kinds that are
	// programs. They are deleted before what they use and what they would make
	// again. "" for all others, static pods among them, which end when the kubelet
	// sees that their file is gone.
	StartedBy Action

	// CutsOff kinds may cut the operator off from the host: such a step reverts by itself
	// (see plan.Item.RevertsItself). Programs that may are told by name.
	CutsOff bool

	// What carries packets between the pods of different hosts, whatever network
	// it belongs to. Programs that do so are told by name (see package plan).
	CarriesPods bool
	// Remade kinds come again as long as a program that makes them runs, on their
	// own host or, for those of the cluster, on any: they are deleted after it.
	Remade bool
	// Outlasts is for what other hosts may still send packets to, or read, when
	// their own host is done with it: it is deleted when every host is.
	Outlasts bool
}

// Program reports whether the kind is a program that runs.
func (d Descriptor) Program() bool { return d.StartedBy != "" }

// descriptors has one line a kind.
var descriptors = map[Kind]Descriptor{
	KindFile:               {Removable: true},
	KindDirectory:          {Shared: true},
	KindBlock:              {Removable: true},
	KindAuthorityFile:      {Removable: true},
	KindCertificate:        {Removable: true},
	KindRotatedCertificate: {Removable: true},
	KindUnit:               {Removable: true, RecordAtOnce: true, StartedBy: Restart},
	KindStaticPod:          {Removable: true},
	KindArtifact:           {Removable: true, RecordAtOnce: true},
	KindImage:              {Removable: true},
	KindHostname:           {CutsOff: true},
	KindSwap:               {},
	KindSysctl:             {CutsOff: true},
	KindModule:             {Shared: true},
	KindPackage:            {Shared: true},
	KindCommand:            {RecordAtOnce: true},
	KindRoute:              {Removable: true, CutsOff: true, CarriesPods: true},
	KindStaticRoutes:       {Removable: true, CutsOff: true, CarriesPods: true},
	KindInterimRoutes:      {CutsOff: true},
	KindDynamicRoutes:      {Removable: true, CutsOff: true, CarriesPods: true, Remade: true},
	KindFirewallRule:       {Removable: true, CutsOff: true},
	KindFirewalldZone:      {Removable: true},
	KindSwitch:             {Removable: true, CutsOff: true, CarriesPods: true, Remade: true, Outlasts: true},
	KindLink:               {Removable: true, CutsOff: true, CarriesPods: true, Remade: true, Outlasts: true},
	KindPodMTU:             {},
	KindPolicyRules:        {Removable: true, Remade: true},
	KindEtcdData:           {},
	KindEtcdBackup:         {},
	KindEtcdSnapshot:       {},
	KindEtcdRestore:        {},
	KindContainers:         {},
	KindReset:              {},
	KindJoined:             {},
	KindServingCertificate: {},
	KindEncryptionConfig:   {Removable: true, RecordAtOnce: true},
	KindEncryptionStage:    {RecordAtOnce: true},
	KindPKICopy:            {Removable: true},

	KindAuthority:     {Scope: ScopeOperator},
	KindLockFile:      {Scope: ScopeOperator},
	KindEncryptionKey: {Scope: ScopeOperator},

	KindWorkloadRestart: {Scope: ScopeCluster},

	KindNode:     {Scope: ScopeCluster, Removable: true},
	KindObject:   {Scope: ScopeCluster, Removable: true, StartedBy: Update},
	KindRelease:  {Scope: ScopeCluster, Removable: true},
	KindEtcdKeys: {Scope: ScopeCluster, Removable: true, CarriesPods: true, Remade: true, Outlasts: true},
	// Forgotten when it leaves, not undone: certificates that were handed out for
	// less than everything would be good for everything again.
	KindEtcdAccess:  {Scope: ScopeCluster},
	KindGate:        {Scope: ScopeCluster},
	KindEtcdLearner: {Scope: ScopeCluster},
	KindEtcdVoter:   {Scope: ScopeCluster},
	KindEtcdMember:  {Scope: ScopeCluster},
	KindDrain:       {Scope: ScopeCluster},
	KindRewrite:     {Scope: ScopeCluster},
	KindHost:        {Scope: ScopeControlPlane, Removable: true},
}

// Describe returns what has to be known of a kind; false for one that is not
// known, as the state of a host that another version worked on may have.
func Describe(kind Kind) (Descriptor, bool) {
	d, ok := descriptors[kind]
	return d, ok
}

// Kinds returns the descriptors of all kinds.
func Kinds() map[Kind]Descriptor { return maps.Clone(descriptors) }
