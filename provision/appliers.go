package provision

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// applier applies a task's resource and returns its record for the host's state.
type applier func(context.Context, *task) (fact.Record, error)

// appliers maps each resource kind to its applier. Every kind in package resource has an entry. The
// type of the function's last parameter determines the kind.
var appliers = byKind(
	// on a host
	apply(applyFile),
	apply(applyDirectory),
	apply(applyBlock),
	apply(applyAuthorityFile),
	apply(applyCertificate),
	apply(applyRotatedCertificate),
	apply(applyJoined),
	apply(applyServingCertificate),
	apply(applyUnit),
	apply(applyStaticPod),
	apply(applyArtifact),
	apply(applyImage),
	apply(applyHostname),
	apply(applySwapOff),
	apply(applySysctl),
	apply(applyModule),
	apply(applyPackage),
	apply(applyCommand),
	apply(applyRoute),
	apply(applyStaticRoutes),
	apply(applyInterimRoutes),
	apply(applyFirewallRule),
	apply(applyFirewalldZone),
	apply(applySwitch),
	apply(applyNothing[resource.Link]),
	apply(applyNothing[resource.DynamicRoutes]),
	apply(applyPodMTU),
	apply(applyNothing[resource.PolicyRules]),
	apply(applyEtcdData),
	apply(applyEtcdBackup),
	apply(applyEtcdSnapshot),
	apply(applyEtcdRestore),
	apply(applyContainers),
	apply(applyReset),
	apply(applyEncryptionConfig),
	apply(applyEncryptionStage),
	apply(applyPKICopy),
	// on the workstation
	apply(applyAuthority),
	apply(applyLockFile),
	apply(applyEncryptionKey),
	// through the Kubernetes API or etcd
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
	// only recorded in the state
	apply(applyNothing[resource.Host]),
)

// removers has the appliers that delete a resource after it is removed from the inventory. See
// resource.Descriptor.Removable.
var removers = map[resource.Kind]applier{
	resource.KindFile:               remove(removeFiles),
	resource.KindAuthorityFile:      remove(removeFiles),
	resource.KindCertificate:        remove(removeFiles),
	resource.KindStaticPod:          remove(removeFiles),
	resource.KindRotatedCertificate: remove(removeRotatedCertificate),
	resource.KindArtifact:           remove(removeFiles),
	resource.KindEncryptionConfig:   remove(removeFiles),
	resource.KindPKICopy:            remove(removeFiles),
	resource.KindBlock:              remove(removeBlock),
	resource.KindUnit:               remove(removeUnit),
	resource.KindImage:              remove(removeImage),
	resource.KindRoute:              remove(removeRoute),
	resource.KindStaticRoutes:       remove(removeStaticRoutes),
	resource.KindFirewallRule:       remove(removeFirewallRule),
	resource.KindFirewalldZone:      remove(removeFirewalldZone),
	resource.KindSwitch:             remove(removeSwitch),
	resource.KindLink:               remove(removeLink),
	resource.KindDynamicRoutes:      remove(removeDynamicRoutes),
	resource.KindPolicyRules:        remove(removePolicyRules),
	// through the Kubernetes API or etcd
	resource.KindNode:     remove(removeNode),
	resource.KindObject:   remove(removeObject),
	resource.KindRelease:  remove(removeRelease),
	resource.KindEtcdKeys: remove(removeEtcdKeys),
	// only recorded in the state
	resource.KindHost: remove(removeHost),
}

// kindApplier pairs a resource kind with its applier.
type kindApplier struct {
	kind  resource.Kind
	apply applier
}

// apply turns a function into the applier for the kind of its resource parameter.
func apply[R resource.Resource](do func(context.Context, *task, R) (fact.Record, error)) kindApplier {
	var kind R // even the zero value's ID has the kind
	return kindApplier{kind.ID().Kind(), func(ctx context.Context, t *task) (fact.Record, error) {
		r, err := resourceAs[R](t)
		if err != nil {
			return fact.Record{}, err
		}
		return do(ctx, t, r)
	}}
}

// remove turns a function that deletes an orphan into an applier, which returns an empty record.
func remove(do func(context.Context, *task, resource.Orphan) error) applier {
	return func(ctx context.Context, t *task) (fact.Record, error) {
		o, err := resourceAs[resource.Orphan](t)
		if err != nil {
			return fact.Record{}, err
		}
		return fact.Record{}, do(ctx, t, o)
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

// applyNothing only returns the planned record. It is for resources that kinstall tracks but does
// not create, such as a daemon's routes.
func applyNothing[R resource.Resource](_ context.Context, t *task, _ R) (fact.Record, error) {
	return t.item.Change.Record, nil
}
