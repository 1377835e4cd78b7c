package resource

import "maps"

// Kind is the type of a resource, and the first part of its ID. Kinds are stored in state files and
// printed in plans, so their values must never change.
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
	// KindRotatedCertificate is the kind of RotatedCertificate.
	KindRotatedCertificate Kind = "rotatedcert"
	KindJoined             Kind = "joined"      // Joined
	KindServingCertificate Kind = "servingcert" // ServingCertificate
	// KindEncryptionConfig and KindEncryptionStage are the kinds of EncryptionConfig and
	// EncryptionStage.
	KindEncryptionConfig Kind = "encryption"
	KindEncryptionStage  Kind = "encryption-stage"
	KindPKICopy          Kind = "pki-copy" // PKICopy
	// On the local machine.
	KindAuthority Kind = "authority" // Authority
	KindLockFile  Kind = "lock"      // LockFile
	// KindEncryptionKey is the kind of EncryptionKey.
	KindEncryptionKey Kind = "encryption-key"
	// On the cluster's API, and in its etcd.
	KindNode     Kind = "node"    // Node
	KindObject   Kind = "object"  // Object
	KindRelease  Kind = "release" // Release
	KindEtcdKeys Kind = "etcd"    // EtcdKeys
	// KindEtcdAccess is the kind of EtcdAccess.
	KindEtcdAccess Kind = "etcd-access"
	KindGate       Kind = "gate" // Gate
	// Changes of etcd's own list of members.
	KindEtcdLearner Kind = "etcd-learner" // EtcdLearner
	KindEtcdVoter   Kind = "etcd-voter"   // EtcdVoter
	KindEtcdMember  Kind = "etcd-member"  // EtcdRemoval
	KindDrain       Kind = "drain"        // Drain
	KindRewrite     Kind = "rewrite"      // Rewrite
	// KindWorkloadRestart is the kind of WorkloadRestart.
	KindWorkloadRestart Kind = "workload-restart"
	// Only a record in the state file.
	KindHost Kind = "host" // Host
)

// Scope specifies where the resources of a kind exist and where they are recorded.
type Scope string

// The scopes.
const (
	ScopeHost         Scope = ""              // on one host, and recorded in its state file
	ScopeCluster      Scope = "cluster"       // cluster-wide, and recorded on all control-plane nodes (see plan.ControlPlane)
	ScopeControlPlane Scope = "control plane" // only a record on all control-plane nodes, without a resource behind it
	ScopeOperator     Scope = "operator"      // on the local machine, which has no state file
)

// Descriptor holds the properties of a kind. Package provision applies and removes resources.
type Descriptor struct {
	Scope Scope
	// Removable is true if a resource is deleted when the inventory no longer has it. Resources of
	// other kinds are never recorded, or only lose their record. They are kept because the host may
	// now rely on them (packages, kernel parameters, the hostname), or because they may hold data
	// (directories).
	Removable bool
	// Shared is true if several components of one host may add the same resource. Their
	// dependencies are then merged.
	Shared bool
	// RecordAtOnce is true if the state file is written right after each step of this kind. Such
	// steps are too slow or too disruptive to repeat after a crash.
	RecordAtOnce bool
	// StartedBy is the action that restarts a daemon of this kind. Daemons are deleted before the
	// resources that they use or would recreate. StartedBy is "" for kinds that are not daemons. It
	// is also "" for static pods, which the kubelet stops when their manifest is deleted.
	StartedBy Action

	// CutsOff is true if a change may make the host unreachable for kinstall. Such steps have an
	// automatic rollback (see plan.Item.RevertsItself). Daemons with this risk are recognized by
	// name instead.
	CutsOff bool

	// CarriesPods is true if the resources carry pod traffic between hosts, in any pod network.
	// Daemons that carry pod traffic are recognized by name instead.
	CarriesPods bool
	// Remade is true if a running daemon would recreate the resource, which is therefore deleted
	// after that daemon. For a cluster-wide kind, the daemon may be on any host.
	Remade bool
	// Outlasts is true if other hosts may still use the resource after its own host has moved to a
	// new pod network. The resource is deleted when all hosts have moved.
	Outlasts bool
}

// Program reports whether resources of the kind are daemons.
func (d Descriptor) Program() bool { return d.StartedBy != "" }

// descriptors has one entry for each kind.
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
	// Removal only drops the record. Disabling authentication would give full access to
	// certificates that were issued for limited access.
	KindEtcdAccess:  {Scope: ScopeCluster},
	KindGate:        {Scope: ScopeCluster},
	KindEtcdLearner: {Scope: ScopeCluster},
	KindEtcdVoter:   {Scope: ScopeCluster},
	KindEtcdMember:  {Scope: ScopeCluster},
	KindDrain:       {Scope: ScopeCluster},
	KindRewrite:     {Scope: ScopeCluster},
	KindHost:        {Scope: ScopeControlPlane, Removable: true},
}

// Describe returns a kind's descriptor. It returns false for an unknown kind, such as one that
// another version of kinstall recorded.
func Describe(kind Kind) (Descriptor, bool) {
	d, ok := descriptors[kind]
	return d, ok
}

// Kinds returns the descriptors of all kinds.
func Kinds() map[Kind]Descriptor { return maps.Clone(descriptors) }
