package provision

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
)

// applier is a function that creates or changes the resource of a task. It returns the record to
// store for that resource in the host's state file.
type applier func(context.Context, *task) (fact.Record, error)

// appliers maps each resource kind, such as "file" or "unit", to the function that applies it.
// Every kind in package resource must be listed here. A function is registered for the resource
// type of its last parameter.
var appliers = byKind(
	// These resources are applied on a host.
	applyOnHost(hostapply.File),
	applyOnHost(hostapply.Directory),
	applyOnHost(hostapply.Block),
	applyOnHost(hostapply.AuthorityFile),
	applyOnHost(hostapply.Certificate),
	apply(applyRotatedCertificate),
	apply(applyJoined),
	apply(applyServingCertificate),
	apply(applyUnit),
	apply(applyStaticPod),
	apply(applyArtifact),
	apply(applyImage),
	applyOnHost(hostapply.Hostname),
	applyOnHost(hostapply.SwapOff),
	applyOnHost(hostapply.Sysctl),
	applyOnHost(hostapply.Module),
	apply(applyPackage),
	applyOnHost(hostapply.Command),
	applyOnHost(hostapply.Route),
	applyOnHost(hostapply.StaticRoutes),
	applyOnHost(hostapply.InterimRoutes),
	applyOnHost(hostapply.FirewallRule),
	applyOnHost(hostapply.FirewalldZone),
	applyOnHost(hostapply.Switch),
	apply(applyNothing[resource.Link]),
	apply(applyNothing[resource.DynamicRoutes]),
	applyOnHost(hostapply.PodMTU),
	apply(applyNothing[resource.PolicyRules]),
	apply(applyEtcdData),
	applyOnHost(hostapply.EtcdBackup),
	apply(applyEtcdSnapshot),
	apply(applyEtcdRestore),
	apply(applyContainers),
	applyOnHost(hostapply.Reset),
	apply(applyReboot),
	apply(applyEncryptionConfig),
	apply(applyEncryptionStage),
	applyOnHost(hostapply.PKICopy),
	apply(applyTakeover),
	// These resources are applied on the workstation.
	applyOnHost(hostapply.Authority),
	apply(applyLockFile),
	apply(applyEncryptionKey),
	// These resources are applied through the Kubernetes API or etcd.
	apply(applyNode),
	apply(applyObject),
	apply(applyRelease),
	apply(applyEtcdKeys),
	apply(applyEtcdAccess),
	apply(applyEtcdLearner),
	apply(applyEtcdVoter),
	apply(applyEtcdRemoval),
	apply(applyGate),
	apply(applyDrain),
	apply(applyRewrite),
	apply(applyWorkloadRestart),
	// These resources exist only as records in the state file.
	apply(applyNothing[resource.Addon]),
	apply(applyNothing[resource.Host]),
)

// The removers table has the appliers that delete a resource after it is removed from the
// inventory. See resource.Descriptor.Removable.
var removers = map[resource.Kind]applier{
	resource.KindFile:               removeOnHost(hostapply.RemoveFiles),
	resource.KindAuthorityFile:      removeOnHost(hostapply.RemoveFiles),
	resource.KindCertificate:        removeOnHost(hostapply.RemoveFiles),
	resource.KindStaticPod:          removeOnHost(hostapply.RemoveFiles),
	resource.KindRotatedCertificate: remove(removeRotatedCertificate),
	resource.KindArtifact:           removeOnHost(hostapply.RemoveFiles),
	resource.KindEncryptionConfig:   removeOnHost(hostapply.RemoveFiles),
	resource.KindPKICopy:            removeOnHost(hostapply.RemoveFiles),
	resource.KindBlock:              removeOnHost(hostapply.RemoveBlock),
	resource.KindUnit:               remove(removeUnit),
	resource.KindImage:              remove(removeImage),
	resource.KindRoute:              removeOnHost(hostapply.RemoveRoute),
	resource.KindStaticRoutes:       removeOnHost(hostapply.RemoveStaticRoutes),
	resource.KindFirewallRule:       removeOnHost(hostapply.RemoveFirewallRule),
	resource.KindFirewalldZone:      removeOnHost(hostapply.RemoveFirewalldZone),
	resource.KindSwitch:             removeOnHost(hostapply.RemoveSwitch),
	resource.KindLink:               removeOnHost(hostapply.RemoveLink),
	resource.KindDynamicRoutes:      removeOnHost(hostapply.RemoveDynamicRoutes),
	resource.KindPolicyRules:        removeOnHost(hostapply.RemovePolicyRules),
	// These resources are deleted through the Kubernetes API or etcd.
	resource.KindNode:     remove(removeNode),
	resource.KindObject:   remove(removeObject),
	resource.KindRelease:  remove(removeRelease),
	resource.KindEtcdKeys: remove(removeEtcdKeys),
	// This resource exists only as a record in the state file.
	resource.KindHost: remove(removeHost),
}

// kindApplier pairs a resource kind with its applier.
type kindApplier struct {
	kind  resource.Kind
	apply applier
}

// The function apply wraps a function that applies resources of type R, so that the function can be
// listed in the appliers table.
func apply[R resource.Resource](do func(context.Context, *task, R) (fact.Record, error)) kindApplier {
	var kind R // a zero R is enough to get the resource kind from ID
	return kindApplier{kind.ID().Kind(), func(ctx context.Context, t *task) (fact.Record, error) {
		r, err := resourceAs[R](t)
		if err != nil {
			return fact.Record{}, err
		}
		return do(ctx, t, r)
	}}
}

// The function remove turns a function that deletes an orphan (a resource that was removed from the
// inventory) into an applier. The applier returns an empty record.
func remove(do func(context.Context, *task, resource.Orphan) error) applier {
	return func(ctx context.Context, t *task) (fact.Record, error) {
		o, err := resourceAs[resource.Orphan](t)
		if err != nil {
			return fact.Record{}, err
		}
		return fact.Record{}, do(ctx, t, o)
	}
}

// applyOnHost is like apply, for a function of package hostapply.
func applyOnHost[R resource.Resource](do func(context.Context, *hostapply.Task, R) (fact.Record, error)) kindApplier {
	return apply(func(ctx context.Context, t *task, r R) (fact.Record, error) { return do(ctx, t.hostTask(), r) })
}

// removeOnHost is like remove, for a function of package hostapply.
func removeOnHost(do func(context.Context, *hostapply.Task, resource.Orphan) error) applier {
	return remove(func(ctx context.Context, t *task, o resource.Orphan) error { return do(ctx, t.hostTask(), o) })
}

func (t *task) hostTask() *hostapply.Task {
	return &hostapply.Task{
		Label: t.label(), Change: t.item.Change, Facts: t.facts(), Machine: t.machine,
		Authorities: t.executor.Fleet.Authorities, Report: t.report,
	}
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
func applyNothing[R resource.Resource](_ context.Context, t *task, _ R) (fact.Record, error) {
	return t.item.Change.Record, nil
}
