package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

// MayDelete reports whether Helm may delete an object that is no longer part of its release.
type MayDelete func(id resource.ID, uid string) bool

// ApplyRelease installs or upgrades a Helm release as ObserveRelease planned it, and returns the
// release's fingerprint. The error matches ErrMoved if the release or the chart's output has
// changed since it was observed.
//
// If kinstall has already applied one of the chart's objects from a manifest, the ownership of its
// fields is first transferred to Helm. The ownership does not change for objects in the parameter
// "shared".
func (c *Client) ApplyRelease(ctx context.Context, r *Release, shared []resource.Object, mayDelete MayDelete, report func(string)) (string, error) {
	if r.Action == "" {
		return r.Fingerprint, nil
	}
	if err := c.awaitKinds(ctx, r, report); err != nil {
		return "", err
	}
	for _, o := range r.Objects {
		if o.Found.TakenFrom == "" || slices.ContainsFunc(shared, func(s resource.Object) bool { return s.Kind == o.Kind && s.Name == o.Name }) {
			continue
		}
		id := resource.ObjectOf(o).ID()
		err := c.retry(ctx, "take over "+string(id), nil, func(ctx context.Context) error {
			endpoint, live, err := c.resolve(ctx, id)
			if live != nil {
				_, err = renameManager(ctx, endpoint, live, o.Found.TakenFrom, helm.FieldManager)
			}
			return err
		})
		if err != nil {
			return "", err
		}
	}
	controls, explain := c.controls(r, mayDelete, report)
	fingerprint, objects, err := c.helm.Apply(ctx, r.plan, controls)
	for i, o := range objects { // Helm returns the objects in the same order as r.Objects
		if i < len(r.Objects) && r.Objects[i].Kind == o.GetKind() && r.Objects[i].Name == redact.Generated {
			r.Objects[i].Name = o.GetName()
		}
	}
	return fingerprint, explain(ctx, err)
}

// awaitKinds waits until the API server has the kinds of a release's new objects. An operator may
// create its CRDs some time after its pods are ready.
func (c *Client) awaitKinds(ctx context.Context, r *Release, report func(string)) error {
	own := helm.DefinedVersions(slices.Concat(r.plan.Objects, r.plan.HookObjects)) // waiting for these would never end
	for _, o := range r.Objects {
		if o.Found.Exists || slices.Contains(own, o.APIVersion+"/"+o.Kind) {
			continue
		}
		announce := sync.OnceFunc(func() { report("waiting for the CRD of " + o.Kind) })
		err := c.retry(ctx, "wait for CRDs", nil, func(ctx context.Context) error {
			_, _, err := c.kinds.find(ctx, schema.FromAPIVersionAndKind(o.APIVersion, o.Kind))
			if errors.Is(err, ErrNoKind) && strings.Contains(o.APIVersion, ".") {
				announce()
				return notYetError{err}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// UninstallRelease uninstalls an observed release.
func (c *Client) UninstallRelease(ctx context.Context, r *Release, runHooks bool, mayDelete MayDelete, report func(string)) error {
	controls, explain := c.controls(r, mayDelete, report)
	return explain(ctx, c.helm.Uninstall(ctx, r.plan, r.namespace, r.name, runHooks, controls))
}

// AwaitCRDs waits until API discovery lists the resources that the given CRDs define, and then
// returns all API versions of the cluster. The wait is needed because a new CRD appears in
// discovery only after a delay. CRDs that don't exist are ignored.
func (c *Client) AwaitCRDs(ctx context.Context, crds []resource.ID) (versions []string, err error) {
	var defined []string
	for _, id := range crds {
		_, live, err := c.resolve(ctx, id)
		if err != nil {
			return nil, err
		}
		if live != nil {
			defined = append(defined, helm.DefinedVersions([]helm.Object{{Unstructured: live}})...)
		}
	}
	err = c.retry(ctx, "wait for CRDs", isStartupError, func(ctx context.Context) (err error) {
		versions, err = c.APIVersions(ctx)
		if i := slices.IndexFunc(defined, func(version string) bool { return !slices.Contains(versions, version) }); i >= 0 && err == nil {
			return notYetError{fmt.Errorf("%s: %w", defined[i], ErrNoKind)}
		}
		return err
	})
	return versions, err
}

// HopelessFor is how long a pod must appear unable to start before kinstall stops waiting for it.
// The delay is needed because the kubelet takes a few seconds to notice an image that has just been
// imported.
const HopelessFor = 10 * time.Second

// The method "controls" returns the callbacks that Helm uses during an install, upgrade or
// uninstall. It also returns a function that extends Helm's error with the state of the hook that
// Helm was waiting for.
func (c *Client) controls(r *Release, mayDelete MayDelete, report func(string)) (helm.Controls, func(context.Context, error) error) {
	var waiting string
	var hopelessSince time.Time
	var stuck error // Helm replaces the error of a failed deletion with its own
	controls := helm.Controls{
		MayDelete: func(live *unstructured.Unstructured) bool {
			owner := helm.ReleaseOf(live)
			return (owner == "" || owner == r.namespace+"/"+r.name) && mayDelete(identify(live).ID(), string(live.GetUID()))
		},
		AwaitDeletion: func(ctx context.Context, live *unstructured.Unstructured) error {
			err := c.AwaitDeletion(ctx, identify(live).ID(), report)
			stuck = cmp.Or(stuck, err)
			return err
		},
		CheckHook: func(ctx context.Context, hook *unstructured.Unstructured) error {
			found := c.hookState(ctx, hook)
			text := fmt.Sprintf("hook %s %s", hook.GetKind(), hook.GetName())
			if found.Trouble != "" {
				text += ": " + r.Redact(found.Trouble)
			}
			if text != waiting && ctx.Err() == nil {
				waiting = text
				report("waiting for " + text)
			}
			switch {
			case !found.Hopeless:
				hopelessSince = time.Time{}
			case hopelessSince.IsZero():
				hopelessSince = time.Now()
			case time.Since(hopelessSince) > HopelessFor:
				return errors.New(text)
			}
			return nil
		},
	}
	return controls, func(ctx context.Context, err error) error {
		switch {
		case stuck != nil:
			return stuck
		case errors.Is(err, helm.ErrStale):
			return fmt.Errorf("%w: %w", err, ErrMoved)
		case err != nil && ctx.Err() != nil && waiting != "":
			return fmt.Errorf("%w while waiting for %s", context.Cause(ctx), waiting)
		case err != nil && !hopelessSince.IsZero() && time.Since(hopelessSince) <= HopelessFor:
			return fmt.Errorf("%w; %s", err, waiting)
		}
		return err
	}
}

// hookState returns the state of a hook's Job or Pod. It ignores errors, because Helm's own watch
// decides whether the hook succeeds.
func (c *Client) hookState(ctx context.Context, hook *unstructured.Unstructured) fact.Workload {
	at := identify(hook)
	_, live, _ := c.resolve(ctx, at.ID())
	var pod corev1.Pod
	switch {
	case live == nil:
	case at.Kind == "Job":
		found, _ := c.readiness(ctx, live)
		return found
	case at.Kind == "Pod" && runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &pod) == nil:
		why := neverStarts(&pod, pod.Spec)
		return fact.Workload{Trouble: why, Hopeless: why != ""}
	}
	return fact.Workload{}
}
