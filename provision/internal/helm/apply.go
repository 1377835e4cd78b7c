package helm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/kube"
	anyrelease "helm.sh/helm/v4/pkg/release"
	status "helm.sh/helm/v4/pkg/release/common"
	release "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage/driver"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kinstall/kinstall/plan/fact"
)

// ErrStale means that a release, or the output of its chart, has changed since the plan was made.
var ErrStale = errors.New("changed since the plan was made")

// maxHistory is the number of revisions to keep. The helm command has the same default.
const maxHistory = 10

// Controls are the callbacks with which the caller restricts and monitors a Helm operation.
type Controls struct {
	// MayDelete reports whether Helm may delete a live object that is no longer part of the
	// release.
	MayDelete func(live *unstructured.Unstructured) bool
	// CheckHook is called repeatedly while a hook runs. An error ends the wait.
	CheckHook func(ctx context.Context, hook *unstructured.Unstructured) error
	// AwaitDeletion waits until the finalizers of a deleted object have run.
	AwaitDeletion func(ctx context.Context, object *unstructured.Unstructured) error

	ignored func(*unstructured.Unstructured) [][]string // see Chart.Ignored
}

// RevisionLabel marks a revision that kinstall has created. Its value is the revision's number,
// because `helm upgrade` and `helm rollback` copy labels to their own revisions.
const RevisionLabel = "kinstall.io/revision"

// The options type selects the operation that Chart.run performs.
type options struct {
	upgrade   bool
	dryRun    action.DryRunStrategy
	skipHooks bool
	labels    map[string]string
}

// longerThanAnyWait is the timeout that is passed to Helm. It never expires, because the caller's
// context ends each wait earlier.
const longerThanAnyWait = 1000 * time.Hour

// run is the equivalent of `helm install` or `helm upgrade` without --wait. It overwrites manual
// edits of the release's objects, as kinstall does for all objects that it manages. The user has
// already seen those edits in the plan.
func (c *Chart) run(config *action.Configuration, o options) (*release.Release, error) {
	loaded, err := c.newChart()
	if err != nil {
		return nil, err
	}
	var result anyrelease.Releaser
	if o.upgrade {
		a := action.NewUpgrade(config)
		a.Namespace, a.DryRunStrategy, a.WaitStrategy, a.Timeout = c.Namespace, o.dryRun, kube.HookOnlyStrategy, longerThanAnyWait
		a.ServerSideApply, a.ForceConflicts, a.TakeOwnership = "true", true, true
		a.ResetValues, a.MaxHistory, a.Labels = true, maxHistory, o.labels
		result, err = a.Run(c.Name, loaded, c.newValues())
	} else {
		a := action.NewInstall(config)
		a.Namespace, a.DryRunStrategy, a.WaitStrategy, a.Timeout = c.Namespace, o.dryRun, kube.HookOnlyStrategy, longerThanAnyWait
		a.ServerSideApply, a.ForceConflicts, a.TakeOwnership = true, true, true
		a.ReleaseName, a.Replace, a.SkipCRDs, a.DisableHooks, a.Labels = c.Name, true, true, o.skipHooks, o.labels
		result, err = a.Run(loaded, c.newValues())
	}
	revision, _ := result.(*release.Release)
	return revision, err
}

// connect adds the cluster clients and the release storage to config. The storage ignores the
// cancellation of ctx, so that Helm can still record an interrupted operation as failed.
func (c *Client) connect(ctx context.Context, config *action.Configuration, namespace string, controls Controls) error {
	cluster, err := c.getter(ctx)
	if err != nil {
		return err
	}
	client := kube.New(cluster)
	client.Namespace = namespace
	client.SetLogger(slog.DiscardHandler)
	config.RESTClientGetter, config.Releases = cluster, c.storage(namespace)
	config.KubeClient = &guardedClient{Interface: client, ctx: ctx, helm: client, Controls: controls}
	return nil
}

// latest returns the newest revision of a release, or nil if there is none. It returns
// ErrStale if the revision number or its status has changed since p was planned.
func (c *Client) latest(ctx context.Context, p *Plan, namespace, name string) (*release.Release, error) {
	history, err := c.history(ctx, namespace, name)
	switch {
	case err != nil, len(history) == 0 && p.Revision == 0:
		return nil, err
	case len(history) == 0 || history[0].Version != p.Revision || history[0].Info.Status.String() != p.Status:
		return nil, fmt.Errorf("the release %w", ErrStale)
	case p.Running:
		return nil, fmt.Errorf("another Helm operation may be running: revision %d has the status %s", p.Revision, p.Status)
	}
	return history[0], nil
}

// Apply performs a planned installation or upgrade, and returns the new fingerprint and objects. If
// the rendered objects differ from the planned ones, it changes nothing and returns ErrStale.
func (c *Client) Apply(ctx context.Context, p *Plan, controls Controls) (fingerprint string, objects []Object, err error) {
	chart, secrets := p.chart, p.secrets()
	defer func() { err = secrets.Error(err) }()
	config, err := chart.configuration(p.apiVersions)
	if err != nil {
		return "", nil, err
	}
	controls.ignored = chart.Ignored
	if err := c.connect(ctx, config, chart.Namespace, controls); err != nil {
		return "", nil, err
	}
	last, err := c.latest(ctx, p, chart.Namespace, chart.Name)
	switch {
	case last == nil:
	case isPlaceholder(last) && p.Action == fact.Install:
		// The last revision is a placeholder that an earlier kinstall version wrote; see
		// isPlaceholder. Mark it as failed, because Helm installs over an existing revision only in
		// that status. Don't delete it yet: if this installation fails, the placeholder tells the
		// next attempt to skip the hooks too.
		last.Info.Status = status.StatusFailed
		err = config.Releases.Update(last)
	case last.Info.Status.IsPending() || last.Info.Status == status.StatusUninstalling:
		// The operation was killed, see mayBeRunning. Helm refuses to change a release in this
		// status, so mark the revision as failed.
		last.SetStatus(status.StatusFailed, "Interrupted")
		err = config.Releases.Update(last)
	}
	if err != nil {
		return "", nil, err
	}
	config.Releases.Driver = checkedDriver{config.Releases.Driver, func(r *release.Release) error {
		var err error
		if objects, err = objectsOf(r); err != nil {
			return err
		}
		hooks, err := hooksOf(r)
		if err != nil {
			return err
		}
		// A chart may generate new secrets each time it is rendered, so the values here can differ
		// from those in the plan. Hide the new values too.
		for _, o := range slices.Concat(objects, hookObjects(hooks)) {
			secrets.AddSecret(o.Object)
			p.Credentials.AddCredentials(o.Object)
		}
		if name := firstDifference(p.Objects, objects); name != "" {
			return fmt.Errorf("the chart's %s %w", name, ErrStale)
		}
		return nil
	}}
	revision, err := chart.run(config, options{upgrade: p.Action == fact.Upgrade, dryRun: action.DryRunNone, skipHooks: p.skipHooks,
		labels: map[string]string{RevisionLabel: strconv.Itoa(p.Revision + 1)}})
	if err != nil {
		return "", nil, err
	}
	if p.placeholder { // delete the empty placeholder, because `helm rollback` to it would delete every object
		if _, err := config.Releases.Delete(chart.Name, 1); err != nil && !errors.Is(err, driver.ErrReleaseNotFound) {
			return "", nil, err
		}
	}
	return p.fingerprint(revision, objects).String(), objects, nil
}

// checkedDriver is a Helm storage driver that validates a new revision before storing it. Helm
// stores the revision before it changes any object, so a failed check leaves the cluster unchanged.
type checkedDriver struct {
	driver.Driver
	check func(*release.Release) error
}

// Create implements driver.Driver.
func (d checkedDriver) Create(key string, r anyrelease.Releaser) error {
	if r, ok := r.(*release.Release); ok {
		if err := d.check(r); err != nil {
			return err
		}
	}
	return d.Driver.Create(key, r)
}

// Uninstall executes a plan from PlanUninstall.
func (c *Client) Uninstall(ctx context.Context, p *Plan, namespace, name string, runHooks bool, controls Controls) error {
	if _, err := c.latest(ctx, p, namespace, name); err != nil {
		return err
	}
	config := action.NewConfiguration(action.ConfigurationSetLogger(slog.DiscardHandler))
	if err := c.connect(ctx, config, namespace, controls); err != nil {
		return err
	}
	a := action.NewUninstall(config)
	a.DisableHooks, a.WaitStrategy, a.Timeout, a.DeletionPropagation = !runHooks, kube.HookOnlyStrategy, longerThanAnyWait, "background"
	_, err := a.Run(name)
	return p.secrets().Error(err)
}
