package helm

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/Masterminds/semver/v3"
	status "helm.sh/helm/v4/pkg/release/common"
	release "helm.sh/helm/v4/pkg/release/v1"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/fact"
)

// Plan describes the operation that Helm would perform on a release.
type Plan struct {
	fact.ReleaseOperation
	CRDs []Object // from the chart's crds folders; the caller must create them before it calls Apply
	// Objects are the objects of the new revision, or of the stored revision if there is no
	// operation.
	Objects []Object
	// HookObjects are the objects of all hooks, whether or not they run now.
	HookObjects []Object
	// HooksToRun are the objects of the hooks that the operation runs.
	HooksToRun []Object
	// StoredHooks are the upgrade hooks of the revision that an upgrade replaces.
	StoredHooks []Object
	// Stored holds the objects of the existing revisions that the operation replaces. The
	// latest revision's objects come first.
	Stored []Object
	// ClientSide is true if the latest revision did not use server-side apply, as in Helm 3.
	ClientSide bool
	// Credentials are the passwords and tokens in the values and Secrets, old and new.
	Credentials redact.Set
	LookedUp    bool // a preview has called lookup

	previewed   []hook
	chart       *Chart
	apiVersions []string
	placeholder bool // revision 1 is a placeholder (see isPlaceholder), and no later revision is deployed
	skipHooks   bool
}

// isPlaceholder reports whether r is a placeholder revision that an earlier version of kinstall
// wrote. Those versions applied a chart's objects without Helm, and stored only a revision with an
// empty manifest.
func isPlaceholder(r *release.Release) bool {
	return r.Manifest == "" && strings.HasPrefix(r.Info.Description, "Applied by kinstall")
}

// RenderError means that a chart could not be rendered for the current state of the cluster.
type RenderError struct{ error }

// Plan compares a chart and its values with the release that is stored in the cluster. It changes
// nothing.
//
// The parameter "verified" is the fingerprint that an earlier call of Plan or Apply returned. If
// the release still has that fingerprint, it is up to date, and Plan skips rendering the chart. If
// rendering fails, Plan returns a RenderError together with a plan that has no objects.
func (c *Client) Plan(ctx context.Context, chart *Chart, apiVersions []string, verified string) (*Plan, error) {
	history, err := c.history(ctx, chart.Namespace, chart.Name)
	if err != nil {
		return nil, err
	}
	p := &Plan{chart: chart, Credentials: redact.Set{}}
	if p.CRDs, err = chart.CRDs(); err != nil {
		return nil, err
	}
	p.apiVersions = slices.Concat(apiVersions, DefinedVersions(p.CRDs))
	if err := p.read(history); err != nil {
		return nil, err
	}
	cluster, err := c.getter(ctx)
	if err != nil {
		return nil, err
	}
	r := renderer{Chart: chart, apiVersions: p.apiVersions, cluster: cluster, revision: 1}
	var sameInputs, deployed bool
	if len(history) > 0 {
		stored, _ := json.Marshal(history[0].Config) // can't fail, because Config was decoded from JSON
		p.ValuesChange = !bytes.Equal(stored, chart.values) && (len(history[0].Config) > 0 || len(chart.newValues()) > 0)
		p.Running, p.Downgrade = mayBeRunning(history[0], p.OwnRevision), isOlder(chart.version, history[0])
		sameInputs = !p.ValuesChange && p.Installed == chart.Title
		deployed = history[len(history)-1].Info.Status == status.StatusDeployed || p.placeholder
	}
	switch {
	case p.placeholder && sameInputs:
		// An earlier kinstall version applied this chart without Helm. It rendered the chart as an
		// installation, so render it the same way to get the same objects. Skip the hooks, because
		// they have already run.
		p.skipHooks, p.Reason = true, "the objects become a Helm release; none is recreated"
	case sameInputs && history[0].Info.Status == status.StatusDeployed:
		if current, err := p.keepIfCurrent(history[0], r, verified); current || err != nil {
			return p, err
		}
		fallthrough
	case deployed:
		r.revision = p.Revision + 1
	}
	found, err := r.twice()
	if err != nil {
		return p, RenderError{p.secrets().Error(err)}
	}
	if p.propose(found, r.revision > 1); r.revision > 1 {
		var before Plan
		hooks, _ := hooksOf(history[0]) // they are only shown
		before.runHooks(hooks, release.HookPreUpgrade, release.HookPostUpgrade)
		p.StoredHooks = before.HooksToRun
		p.addCredentials(hookObjects(hooks))
	}
	return p, nil
}

// longestOperation is the age at which someone else's unfinished revision counts as killed. Helm
// has no lock that would tell. Its default timeout, and that of Flux, is five minutes.
const longestOperation = time.Hour

// mayBeRunning reports whether an operation on a revision may still be running. An installation or
// upgrade by kinstall is not, because only one apply can hold the cluster's locks.
func mayBeRunning(r *release.Release, ownRevision int) bool {
	if r.Info.Status == status.StatusUninstalling {
		return time.Since(r.Info.Deleted) < longestOperation
	}
	return r.Info.Status.IsPending() && r.Version != ownRevision && time.Since(r.Info.LastDeployed) < longestOperation
}

// isOlder reports whether a chart version is older than that of a revision.
func isOlder(version string, than *release.Release) bool {
	if than.Chart == nil || than.Chart.Metadata == nil {
		return false
	}
	wanted, err := semver.NewVersion(version)
	installed, otherErr := semver.NewVersion(than.Chart.Metadata.Version)
	return err == nil && otherErr == nil && wanted.LessThan(installed)
}

// The read method fills in the plan from the stored revisions.
func (p *Plan) read(history []*release.Release) error {
	for i, r := range history {
		if i == 0 {
			p.Revision, p.Status, p.Installed = r.Version, r.Info.Status.String(), title(r.Chart)
			p.placeholder, p.ClientSide = isPlaceholder(history[len(history)-1]), r.ApplyMethod != string(release.ApplyMethodServerSideApply)
			p.OwnRevision, _ = strconv.Atoi(r.Labels[RevisionLabel])
			p.ManifestDigest = digest([]byte(r.Manifest))[:fingerprintDigits]
		}
		if r.Info.Status == status.StatusUninstalled {
			continue
		}
		objects, err := objectsOf(r)
		if err != nil {
			return fmt.Errorf("revision %d: %w", r.Version, err)
		}
		p.Stored = append(p.Stored, objects...)
		p.Credentials.AddCredentials(r.Config)
		p.addCredentials(objects)
	}
	return nil
}

func (p *Plan) addCredentials(objects []Object) {
	for _, o := range objects {
		p.Credentials.AddCredentials(o.Object)
	}
}

// The secrets method returns the strings that must be removed from error messages: the credentials
// in the values, and all values of the release's Secrets.
func (p *Plan) secrets() redact.Set {
	all := redact.Set{}
	if p.chart != nil {
		all = p.chart.credentials()
	}
	for secret := range p.Credentials {
		all[secret] = true
	}
	for _, o := range slices.Concat(p.Objects, p.HookObjects, p.Stored) {
		all.AddSecret(o.Object)
	}
	return all
}

// keepIfCurrent reports whether the deployed revision is up to date. If it is, keepIfCurrent fills
// in p as a plan that changes nothing. The revision is outdated if the chart's files have changed,
// or if the chart now renders different objects because the cluster's APIs have changed.
func (p *Plan) keepIfCurrent(deployed *release.Release, r renderer, verified string) (bool, error) {
	hooks, err := hooksOf(deployed)
	if err != nil {
		return false, err
	}
	now := p.fingerprint(deployed, p.Stored)
	switch was := strings.Split(verified, "."); {
	case now.String() == verified:
	case len(was) == 3 && was[0] == now.manifest && was[1] != now.chart:
		p.Reason = "the chart's files have changed"
		return false, nil
	default: // the cluster's APIs have changed, or the revision was not deployed by kinstall
		if deployed.Info.Description != "Install complete" {
			r.revision = deployed.Version // render with the same revision number, because some templates print it
		}
		name, err := r.differsFrom(slices.Concat(p.Stored, hookObjects(hooks)))
		if err != nil {
			return false, RenderError{p.secrets().Error(err)}
		}
		if name != "" {
			p.Reason = "the chart, or an API that it uses, has changed " + name
			return false, nil
		}
	}
	p.Fingerprint, p.Objects, p.HookObjects, p.Stored = now.String(), p.Stored, hookObjects(hooks), nil
	return true, nil
}

// fingerprint identifies a rendering of a chart. It consists of three digests: of the rendered
// manifest, of the chart's files, and of the cluster APIs that the chart may depend on.
type fingerprint struct{ manifest, chart, apis string }

const fingerprintDigits = 32

func (f fingerprint) String() string { return f.manifest + "." + f.chart + "." + f.apis }

// fingerprint computes the fingerprint of a revision. Of the cluster's APIs, it includes only those
// in groups that the chart may test for. It leaves out the groups of the release's own CRDs,
// because installing the release adds these groups and would otherwise change the fingerprint.
func (p *Plan) fingerprint(r *release.Release, objects []Object) fingerprint {
	groupOf := func(version string) string {
		group, _, _ := strings.Cut(version, "/")
		return group
	}
	own := map[string]bool{}
	for _, version := range DefinedVersions(slices.Concat(p.CRDs, objects)) {
		own[groupOf(version)] = true
	}
	used := []string{p.chart.kubernetes}
	for _, version := range p.apiVersions {
		if group := groupOf(version); !own[group] && slices.Contains(p.chart.groups, group) {
			used = append(used, version)
		}
	}
	return fingerprint{digest([]byte(r.Manifest))[:fingerprintDigits], p.chart.Digest[:fingerprintDigits], digest([]byte(strings.Join(used, " ")))[:fingerprintDigits]}
}

// propose fills in p with the objects and hooks of a rendered chart, and sets the action to an
// installation or an upgrade.
func (p *Plan) propose(found *rendering, upgrade bool) {
	p.Action, p.Objects, p.HookObjects = fact.Install, found.objects, hookObjects(found.hooks)
	if upgrade {
		p.Action = fact.Upgrade
		p.runHooks(found.hooks, release.HookPreUpgrade, release.HookPostUpgrade)
	} else if !p.skipHooks {
		p.runHooks(found.hooks, release.HookPreInstall, release.HookPostInstall)
	}
	p.Credentials.AddCredentials(p.chart.newValues())
	p.addCredentials(slices.Concat(p.Objects, p.HookObjects))
}

// PlanUninstall plans the uninstallation of a release. It changes nothing.
func (c *Client) PlanUninstall(ctx context.Context, namespace, name string) (*Plan, error) {
	history, err := c.history(ctx, namespace, name)
	p := &Plan{Credentials: redact.Set{}}
	if err != nil || len(history) == 0 {
		return p, err
	}
	if err := p.read(history); err != nil {
		return nil, err
	}
	hooks, err := hooksOf(history[0])
	p.Action, p.Running = fact.Uninstall, history[0].Info.Status.IsPending() && mayBeRunning(history[0], p.OwnRevision)
	p.runHooks(hooks, release.HookPreDelete, release.HookPostDelete)
	return p, err
}
