package resource

import "maps"

// Kind is the type of a resource, and the first part of its ID. Kinds are stored in state files and
// printed in plans, so their values must never change.
type Kind string

// The types of resources. Each trailing comment names the Go type. Each constant also needs an
// entry in the table descriptors.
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
	KindReboot        Kind = "reboot"        // Reboot
	// KindRotatedCertificate is the kind of RotatedCertificate.
	KindRotatedCertificate Kind = "rotatedcert"
	KindJoined             Kind = "joined"      // Joined
	KindServingCertificate Kind = "servingcert" // ServingCertificate
	// KindEncryptionConfig and KindEncryptionStage are the kinds of EncryptionConfig and
	// EncryptionStage.
	KindEncryptionConfig Kind = "encryption"
	KindEncryptionStage  Kind = "encryption-stage"
	KindPKICopy          Kind = "pki-copy" // PKICopy
	// KindTakeover is the kind of Takeover, which also has steps on the cluster's API.
	KindTakeover Kind = "takeover"
	// KindMigration is the kind of Migration, which also has a step on the cluster's API.
	KindMigration Kind = "migration"
	// On the local machine.
	KindAuthority Kind = "authority" // Authority
	KindLockFile  Kind = "lock"      // LockFile
	// KindEncryptionKey is the kind of EncryptionKey.
	KindEncryptionKey Kind = "encryption-key"
	// On the cluster's API, and in its etcd.
	KindNode     Kind = "node"    // Node
	KindObject   Kind = "object"  // Object
	KindRelease  Kind = "release" // Release
	KindAddon    Kind = "addon"   // Addon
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
	// KindRestoredObjects is the kind of RestoredObjects.
	KindRestoredObjects Kind = "restored-objects"
	// KindWorkloadRestart is the kind of WorkloadRestart.
	KindWorkloadRestart Kind = "workload-restart"
	// Only a record in the state file.
	KindHost Kind = "host" // Host
)

// Scope specifies where a type of resource exists, and which state files list it.
type Scope string

// The scopes.
const (
	ScopeHost         Scope = ""              // on one host, and recorded in its state file
	ScopeCluster      Scope = "cluster"       // cluster-wide, and recorded on all control-plane nodes (see plan.ControlPlane)
	ScopeControlPlane Scope = "control plane" // only an entry in the state files of all control-plane nodes; nothing is installed
	ScopeOperator     Scope = "operator"      // on the local machine, which has no state file
)

// Descriptor holds the properties of one type of resource. The code that applies and removes
// resources is in package provision.
type Descriptor struct {
	Scope Scope
	// Removable is true if kinstall deletes a resource of this type when the inventory no longer
	// has it. If it is false, kinstall only removes the resource's entry from the state file, if
	// there is one. Packages, kernel parameters and the hostname are kept because the host may now
	// rely on them. Directories are kept because they may hold data.
	Removable bool
	// Shared is true if several components may add the same resource to one host. The plan then has
	// a single step for the resource, with the dependencies of all of them.
	Shared bool
	// RecordAtOnce is true if the state file is written immediately after each step for this type
	// of resource. Such steps are too slow or too disruptive to repeat after a crash.
	RecordAtOnce bool
	// Slow is true if a step transfers or deletes much data, and so gets a longer timeout.
	Slow bool
	// OwnTimeouts is true if the applier limits each of its parts, so the step has no timeout.
	OwnTimeouts bool
	// AfterSnapshot is true if a change must wait for the etcd snapshot that precedes a risky apply.
	AfterSnapshot bool
	// StartedBy is set for resources that run a daemon, and is the action that restarts the daemon.
	// A daemon is deleted before the resources that it uses or would recreate.
	//
	// The field is "" for all other resources. It is also "" for static pods, because the kubelet
	// stops them when their manifest is deleted.
	StartedBy Action

	// CutsOff is true if a change to such a resource may make the host unreachable for kinstall.
	// These changes have an automatic rollback (see plan.Item.RevertsItself). Some daemons have the
	// same risk, but kinstall recognizes those by their names, not by this field.
	CutsOff bool

	// CarriesPods is true if such resources carry pod traffic between hosts, in any pod network.
	// Some daemons also carry pod traffic, but kinstall recognizes those by their names, not by
	// this field.
	CarriesPods bool
	// Remade is true if a running daemon would recreate the resource. kinstall therefore deletes
	// the daemon first. If the resource is cluster-wide, the daemon may run on any host.
	Remade bool
	// Outlasts applies during a migration to a new pod network. It is true if other hosts may still
	// use the resource after its own host has migrated. The resource is then deleted only after all
	// hosts have migrated.
	Outlasts bool
}

// Program reports whether resources of this type run a daemon.
func (d Descriptor) Program() bool { return d.StartedBy != "" }

// descriptors holds the properties of every type of resource.
var descriptors = map[Kind]Descriptor{
	KindFile:               {Removable: true},
	KindDirectory:          {Shared: true},
	KindBlock:              {Removable: true},
	KindAuthorityFile:      {Removable: true, AfterSnapshot: true},
	KindCertificate:        {Removable: true, AfterSnapshot: true},
	KindRotatedCertificate: {Removable: true, AfterSnapshot: true},
	KindUnit:               {Removable: true, RecordAtOnce: true, StartedBy: Restart},
	KindStaticPod:          {Removable: true},
	KindArtifact:           {Removable: true, RecordAtOnce: true, Slow: true},
	KindImage:              {Removable: true, Slow: true},
	KindHostname:           {CutsOff: true},
	KindSwap:               {},
	KindSysctl:             {CutsOff: true},
	KindModule:             {Shared: true},
	KindPackage:            {Shared: true, Slow: true},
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
	KindEtcdData:           {AfterSnapshot: true},
	KindEtcdBackup:         {},
	KindEtcdSnapshot:       {Slow: true},
	KindEtcdRestore:        {},
	KindContainers:         {},
	KindReset:              {Slow: true},
	KindReboot:             {OwnTimeouts: true},
	KindJoined:             {},
	KindServingCertificate: {},
	KindEncryptionConfig:   {Removable: true, RecordAtOnce: true, AfterSnapshot: true},
	KindEncryptionStage:    {RecordAtOnce: true, AfterSnapshot: true},
	KindPKICopy:            {Removable: true},
	KindTakeover:           {Slow: true, AfterSnapshot: true},
	KindMigration:          {OwnTimeouts: true},

	KindAuthority:     {Scope: ScopeOperator},
	KindLockFile:      {Scope: ScopeOperator},
	KindEncryptionKey: {Scope: ScopeOperator},

	KindRestoredObjects: {Scope: ScopeCluster},
	KindWorkloadRestart: {Scope: ScopeCluster},

	KindNode:     {Scope: ScopeCluster, Removable: true},
	KindObject:   {Scope: ScopeCluster, Removable: true, StartedBy: Update},
	KindRelease:  {Scope: ScopeCluster, Removable: true},
	KindAddon:    {Scope: ScopeCluster},
	KindEtcdKeys: {Scope: ScopeCluster, Removable: true, CarriesPods: true, Remade: true, Outlasts: true},
	// EtcdAccess is not Removable: removing it from the plan only deletes its state file entry. If
	// kinstall disabled authentication instead, certificates that were issued for limited access
	// would get full access.
	KindEtcdAccess:  {Scope: ScopeCluster},
	KindGate:        {Scope: ScopeCluster},
	KindEtcdLearner: {Scope: ScopeCluster, AfterSnapshot: true},
	KindEtcdVoter:   {Scope: ScopeCluster, AfterSnapshot: true},
	KindEtcdMember:  {Scope: ScopeCluster, AfterSnapshot: true},
	KindDrain:       {Scope: ScopeCluster},
	KindRewrite:     {Scope: ScopeCluster, AfterSnapshot: true},
	KindHost:        {Scope: ScopeControlPlane, Removable: true},
}

// Describe returns the properties of a type of resource. It returns false for an unknown type,
// which another version of kinstall may have written to a state file.
func Describe(kind Kind) (Descriptor, bool) {
	d, ok := descriptors[kind]
	return d, ok
}

// Kinds returns the properties of all types of resources.
func Kinds() map[Kind]Descriptor { return maps.Clone(descriptors) }
