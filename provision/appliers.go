package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/internal/clusterapply"
	"github.com/kinstall/kinstall/provision/internal/daemons"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
	"github.com/kinstall/kinstall/provision/internal/kubeadm"
	"github.com/kinstall/kinstall/provision/internal/migrate"
	"github.com/kinstall/kinstall/provision/internal/objects"
	"github.com/kinstall/kinstall/provision/internal/reboot"
	"github.com/kinstall/kinstall/provision/internal/reset"
	"github.com/kinstall/kinstall/provision/internal/restore"
	"github.com/kinstall/kinstall/provision/internal/revert"
	"github.com/kinstall/kinstall/provision/internal/software"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/transfer"
)

// applier is a function that creates or changes the resource of a task. It returns the record to
// store for that resource in the host's state file.
type applier func(context.Context, *step.Task) (fact.Record, error)

// parts holds the appliers of one apply. The rest of the executor knows them only through these
// fields.
type parts struct {
	appliers map[resource.Kind]applier
	removers map[resource.Kind]applier // see resource.Descriptor.Removable

	checks      check.Checker
	nodes       drain.Nodes
	maintenance *drain.Maintenance
	files       *transfer.Service
	software    *software.Appliers
	daemons     *daemons.Appliers
	objects     *objects.Appliers
	reverts     *revert.Sessions
	predecessor predecessor
	// begin runs once, before the first step.
	begin func(context.Context) error
	// beforeChange runs before each change of a host.
	beforeChange func(context.Context, *fleet.Machine) error
}

// predecessor is another installer, whose services rolling updates replace.
type predecessor interface {
	// Runs reports whether the item replaces one of its services.
	Runs(plan.Item) bool
	// Release prepares the cluster for that replacement.
	Release(ctx context.Context, item plan.Item, report func(string)) error
	// RollBack undoes a failed replacement.
	RollBack(ctx context.Context, item plan.Item, files []plan.KeptFile, checks []resource.Check, report func(string)) error
}

// connect creates the session and the appliers for a delta. Every kind in package resource must be
// listed here. A function is registered for the resource type of its last parameter.
func (e *Executor) connect(delta *plan.Delta) {
	s := &step.Session{Fleet: e.Fleet, Delta: delta}
	files, addons := &transfer.Service{Session: s, Releases: e.Releases}, objects.New(s, e.flush)
	cluster := check.New(s, addons)
	cluster.OldEndpoints, cluster.ReachableLimit = e.Snapshots != nil, e.reachableLimit
	checks, nodes := cmp.Or[check.Checker](e.checks, cluster), cmp.Or[drain.Nodes](e.nodes, drain.Cluster{Session: s})
	installer := &software.Appliers{Session: s, Files: files}
	takeover := &kubeadm.Appliers{Session: s, Checks: checks}
	daemon := &daemons.Appliers{
		Session: s, Tokens: cmp.Or[daemons.Tokens](e.tokens, daemons.ClusterTokens{Session: s}),
		Displace: takeover.Displace, HasRead: checks.HasRead, AwaitKubeletStart: cluster.AwaitKubeletStart,
	}
	api := &clusterapply.Appliers{Session: s, Nodes: nodes, WatchCrashes: cluster.WatchCrashes}
	restorer := &restore.Appliers{Session: s, Files: files, Snapshots: e.Snapshots, Claim: e.claim}
	maintenance := &drain.Maintenance{Session: s}
	rebooter := &reboot.Appliers{Session: s, Checks: checks, Nodes: nodes, Maintenance: maintenance, UpgradePackages: installer.UpgradePackages}
	migration := &migrate.Appliers{Session: s, Checks: checks, Nodes: nodes, Maintenance: maintenance, Install: addons.Interim}
	e.session, e.delta = s, delta
	e.parts = parts{
		checks: checks, nodes: nodes, files: files, software: installer, daemons: daemon, objects: addons,
		maintenance: maintenance, predecessor: takeover,
	}
	e.parts.begin = func(ctx context.Context) error {
		e.parts.reverts, e.parts.beforeChange = revert.New(e.Fleet, delta), reset.NewOriginals(s, delta.Originals()).Save
		api.AdmitReturning(ctx)
		return errors.Join(restorer.Begin(ctx), rebooter.Begin(ctx))
	}
	e.parts.appliers = byKind(
		// These resources are applied on a host.
		apply(hostapply.File),
		apply(hostapply.Directory),
		apply(hostapply.Block),
		apply(hostapply.AuthorityFile),
		apply(hostapply.Certificate),
		apply(daemon.RotatedCertificate),
		apply(daemon.Joined),
		apply(daemon.ServingCertificate),
		apply(daemon.Unit),
		apply(daemon.StaticPod),
		apply(installer.Artifact),
		apply(installer.Image),
		apply(hostapply.Hostname),
		apply(hostapply.SwapOff),
		apply(hostapply.Sysctl),
		apply(hostapply.Module),
		apply(installer.Package),
		apply(hostapply.Command),
		apply(hostapply.Route),
		apply(hostapply.StaticRoutes),
		apply(hostapply.InterimRoutes),
		apply(hostapply.FirewallRule),
		apply(hostapply.FirewalldZone),
		apply(hostapply.Switch),
		apply(applyNothing[resource.Link]),
		apply(applyNothing[resource.DynamicRoutes]),
		apply(hostapply.PodMTU),
		apply(applyNothing[resource.PolicyRules]),
		apply(hostapply.EtcdData),
		apply(hostapply.EtcdBackup),
		apply(restorer.EtcdSnapshot),
		apply(restorer.EtcdRestore),
		apply(hostapply.Containers),
		apply(reset.Reset),
		apply(rebooter.Reboot),
		apply(daemon.EncryptionConfig),
		apply(daemon.EncryptionStage),
		apply(hostapply.PKICopy),
		apply(takeover.Takeover),
		apply(migration.Migration),
		// These resources are applied on the workstation.
		apply(hostapply.Authority),
		apply(hostapply.LockFile),
		apply(hostapply.EncryptionKey),
		// These resources are applied through the Kubernetes API or etcd.
		apply(api.Node),
		apply(addons.Object),
		apply(addons.Release),
		apply(api.EtcdKeys),
		apply(api.EtcdAccess),
		apply(api.EtcdLearner),
		apply(api.EtcdVoter),
		apply(api.EtcdRemoval),
		apply(e.applyGate),
		apply(api.Drain),
		apply(api.Rewrite),
		apply(restorer.WorkloadRestart),
		apply(restorer.RestoredObjects),
		// These resources exist only as records in the state file.
		apply(applyNothing[resource.Addon]),
		apply(applyNothing[resource.Host]),
	)
	e.parts.removers = map[resource.Kind]applier{
		resource.KindFile:               remove(hostapply.RemoveFiles),
		resource.KindAuthorityFile:      remove(hostapply.RemoveFiles),
		resource.KindCertificate:        remove(hostapply.RemoveFiles),
		resource.KindStaticPod:          remove(daemon.RemoveStaticPod),
		resource.KindRotatedCertificate: remove(daemon.RemoveRotatedCertificate),
		resource.KindArtifact:           remove(hostapply.RemoveFiles),
		resource.KindEncryptionConfig:   remove(hostapply.RemoveFiles),
		resource.KindPKICopy:            remove(hostapply.RemoveFiles),
		resource.KindBlock:              remove(hostapply.RemoveBlock),
		resource.KindUnit:               remove(daemon.RemoveUnit),
		resource.KindImage:              remove(installer.RemoveImage),
		resource.KindRoute:              remove(hostapply.RemoveRoute),
		resource.KindStaticRoutes:       remove(hostapply.RemoveStaticRoutes),
		resource.KindFirewallRule:       remove(hostapply.RemoveFirewallRule),
		resource.KindFirewalldZone:      remove(hostapply.RemoveFirewalldZone),
		resource.KindSwitch:             remove(hostapply.RemoveSwitch),
		resource.KindLink:               remove(hostapply.RemoveLink),
		resource.KindDynamicRoutes:      remove(hostapply.RemoveDynamicRoutes),
		resource.KindPolicyRules:        remove(hostapply.RemovePolicyRules),
		// These resources are deleted through the Kubernetes API or etcd.
		resource.KindNode:     remove(api.RemoveNode),
		resource.KindObject:   remove(addons.RemoveObject),
		resource.KindRelease:  remove(addons.RemoveRelease),
		resource.KindEtcdKeys: remove(api.RemoveEtcdKeys),
		// This resource exists only as a record in the state file.
		resource.KindHost: remove(api.RemoveHost),
	}
}

func (e *Executor) applyGate(ctx context.Context, t *step.Task, g resource.Gate) (fact.Record, error) {
	return fact.Record{}, e.session.UntilStopped(ctx, func(ctx context.Context) error { return e.parts.checks.Gate(ctx, g, t.Report) })
}

// kindApplier pairs a resource kind with its applier.
type kindApplier struct {
	kind  resource.Kind
	apply applier
}

// apply wraps a function that applies resources of type R, so that the function can be
// listed in the appliers table.
func apply[R resource.Resource](do func(context.Context, *step.Task, R) (fact.Record, error)) kindApplier {
	var kind R // a zero R is enough to get the resource kind from ID
	return kindApplier{kind.ID().Kind(), func(ctx context.Context, t *step.Task) (fact.Record, error) {
		r, ok := t.Step.Resource.(R)
		if !ok {
			return fact.Record{}, fmt.Errorf("%s: unexpected resource type %T", t.Label, t.Step.Resource)
		}
		return do(ctx, t, r)
	}}
}

// remove turns a function that deletes an orphan (a resource that was removed from the
// inventory) into an applier. The applier returns an empty record.
func remove(do func(context.Context, *step.Task, resource.Orphan) error) applier {
	return apply(func(ctx context.Context, t *step.Task, o resource.Orphan) (fact.Record, error) {
		return fact.Record{}, do(ctx, t, o)
	}).apply
}

func byKind(all ...kindApplier) map[resource.Kind]applier {
	table := map[resource.Kind]applier{}
	for _, a := range all {
		if table[a.kind] != nil {
			panic("provision: kind " + string(a.kind) + " has two appliers")
		}
		table[a.kind] = a.apply
	}
	return table
}

// applyNothing changes nothing, and returns the state record that the plan computed. It is the
// applier for resources that kinstall tracks but does not create, such as the routes that a routing
// daemon sets.
func applyNothing[R resource.Resource](_ context.Context, t *step.Task, _ R) (fact.Record, error) {
	return t.Change.Record, nil
}
