package helm

import (
	"context"
	"errors"
	"io"
	"time"

	"helm.sh/helm/v4/pkg/kube"
	release "helm.sh/helm/v4/pkg/release/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	utilerrors "k8s.io/apimachinery/pkg/util/errors"
	"k8s.io/cli-runtime/pkg/resource"

	"github.com/kinstall/kinstall/plan/panics"
	planned "github.com/kinstall/kinstall/plan/resource"
)

// guardedClient wraps Helm's Kubernetes client. It deletes only objects whose deletion the plan
// showed, and it stops waiting for a hook that can't finish.
type guardedClient struct {
	kube.Interface
	Controls
	ctx  context.Context
	helm *kube.Client
}

// Build parses a manifest without client-side validation, because the API server validates the
// objects. Helm passes validate=false for the stored manifest of an earlier revision. In that case
// Build ignores objects whose API version the cluster no longer has, because they would block the
// upgrade.
func (g *guardedClient) Build(manifest io.Reader, validate bool) (kube.ResourceList, error) {
	list, err := g.Interface.Build(manifest, false)
	if !validate {
		err = utilerrors.FilterOut(err, meta.IsNoMatchError)
	}
	return list, err
}

// Update implements kube.Interface. Helm deletes each object that is in originals but not in
// targets. To protect an object that must not be deleted, Update removes it from originals.
func (g *guardedClient) Update(originals, targets kube.ResourceList, options ...kube.ClientUpdateOption) (*kube.Result, error) {
	originals = originals.Filter(func(info *resource.Info) bool { return targets.Contains(info) || g.mayDelete(info) })
	for _, info := range targets {
		if err := g.keepIgnored(info); err != nil {
			return &kube.Result{}, err
		}
	}
	return g.Interface.Update(originals, targets, options...)
}

// keepIgnored copies the live values of the ignored fields into an object that Helm will apply.
func (g *guardedClient) keepIgnored(info *resource.Info) error {
	want, ok := info.Object.(*unstructured.Unstructured)
	if !ok || len(g.ignored(want)) == 0 {
		return nil
	}
	live, err := liveObject(info)
	if live != nil {
		want.Object = KeepFields(want.Object, live.Object, g.ignored(want))
	}
	return utilerrors.FilterOut(err, apierrors.IsNotFound)
}

// Delete implements kube.Interface. It deletes custom resources first and waits for their
// finalizers, because their controller may be in the same release.
func (g *guardedClient) Delete(list kube.ResourceList, policy metav1.DeletionPropagation) (*kube.Result, []error) {
	list = list.Filter(func(info *resource.Info) bool { return isHook(info) || g.mayDelete(info) })
	first := list.Filter(func(info *resource.Info) bool {
		return !isHook(info) && planned.Object{APIVersion: info.Mapping.GroupVersionKind.GroupVersion().String()}.DeletedFirst()
	})
	if len(first) > 0 {
		if result, errs := g.Interface.Delete(first, policy); len(errs) > 0 {
			return result, errs
		}
	}
	for _, info := range first {
		if live, _ := liveObject(info); live != nil { // after an error, the object's own step waits for it
			if err := g.AwaitDeletion(g.ctx, live); err != nil {
				return &kube.Result{}, []error{err}
			}
		}
	}
	if list = list.Difference(first); len(list) == 0 {
		return &kube.Result{}, nil
	}
	return g.Interface.Delete(list, policy)
}

func (g *guardedClient) mayDelete(info *resource.Info) bool {
	live, _ := liveObject(info)
	return live != nil && g.MayDelete(live)
}

func liveObject(info *resource.Info) (*unstructured.Unstructured, error) {
	found, err := resource.NewHelper(info.Client, info.Mapping).Get(info.Namespace, info.Name)
	if err != nil {
		return nil, err
	}
	live, _ := found.(*unstructured.Unstructured)
	return live, nil
}

func isHook(info *resource.Info) bool {
	object, ok := info.Object.(*unstructured.Unstructured)
	return ok && object.GetAnnotations()[release.HookAnnotation] != ""
}

// GetWaiter implements kube.Interface.
func (g *guardedClient) GetWaiter(kube.WaitStrategy) (kube.Waiter, error) { return hookWaiter{g}, nil }

// hookWaiter waits only for hooks, like Helm without --wait.
type hookWaiter struct{ *guardedClient }

func (hookWaiter) Wait(kube.ResourceList, time.Duration) error         { return nil }
func (hookWaiter) WaitWithJobs(kube.ResourceList, time.Duration) error { return nil }

// WaitForDelete waits until the given hook objects are deleted, and ignores all other objects. Helm
// can create a hook only after the object from the hook's previous run is gone.
func (w hookWaiter) WaitForDelete(list kube.ResourceList, timeout time.Duration) error {
	if list = list.Filter(isHook); len(list) == 0 {
		return nil
	}
	waiter, err := w.helm.GetWaiterWithOptions(kube.StatusWatcherStrategy, kube.WithWaitContext(w.ctx))
	if err != nil {
		return err
	}
	return waiter.WaitForDelete(list, timeout)
}

// checkInterval is the pause between two calls of Controls.CheckHook.
const checkInterval = time.Second

// WatchUntilReady implements kube.Waiter.
func (w hookWaiter) WatchUntilReady(list kube.ResourceList, timeout time.Duration) error {
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	waiter, err := w.helm.GetWaiterWithOptions(kube.HookOnlyStrategy, kube.WithWaitContext(ctx))
	if err != nil {
		return err
	}
	var checks panics.Group
	checks.Go(func() error {
		defer cancel()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(checkInterval):
			}
			if err := w.check(ctx, list); err != nil && ctx.Err() == nil {
				return err
			}
		}
	})
	err = waiter.WatchUntilReady(list, timeout)
	cancel()
	if cause := checks.Wait(); err == nil || cause != nil {
		return cause
	}
	if w.ctx.Err() != nil {
		return err
	}
	return errors.Join(err, w.check(w.ctx, list)) // w.check adds the failed hook's log to the error
}

func (w hookWaiter) check(ctx context.Context, list kube.ResourceList) error {
	return list.Visit(func(info *resource.Info, _ error) error {
		if hook, ok := info.Object.(*unstructured.Unstructured); ok {
			return w.CheckHook(ctx, hook)
		}
		return nil
	})
}
