package provision

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/packages"
	"github.com/kinstall/kinstall/provision/release"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// findRepositories finds, for each host that needs packages, the package repository in the
// air-gapped bundle that matches the host's distribution and architecture. It stores the results in
// e.repositories.
func (e *Executor) findRepositories(ctx context.Context) error {
	e.repositories = map[string]neededRelease{}
	for _, item := range e.delta.Items {
		if _, ok := item.Step.Resource.(resource.Package); !ok || !item.Change.Changes() || e.Releases == nil {
			continue
		}
		host := e.Fleet.Machines[item.Step.Host].Host
		facts := e.facts(host.Name)
		system := distribution.System(&facts.Host, host.Arch())
		digest, err := e.Releases.Packages(ctx, system)
		if err != nil {
			return &LocalError{Err: err}
		}
		if digest != "" {
			e.repositories[host.Name] = neededRelease{release.PackagesLocation(system), digest}
		}
	}
	return nil
}

// fromBundle wraps an apt or dnf script so that it installs packages only from the repository in
// the air-gapped bundle. The host's own package sources and lists are not changed. If no bundled
// repository is used for this host, fromBundle returns the script unchanged.
func (t *task) fromBundle(ctx context.Context, install string) (script string, err error) {
	n, bundled := t.executor.repositories[t.item.Step.Host]
	if !bundled {
		return install, nil
	}
	m := &t.executor.work(t.item.Step.Host).packages
	if m.repository == "" {
		if m.repository, err = t.transferRelease(ctx, n); err != nil {
			m.repository = ""
			return "", err
		}
	}
	t.report("installing from " + n.location)
	only := packages.OnlyForAPT
	if t.executor.usesDNF(t.item.Step.Host) {
		only = packages.OnlyForDNF
	}
	return fmt.Sprintf(`upload=%s
echo "%s  $upload" | sha256sum --check --quiet >&2
tmp=$(mktemp -d %s)
tar -xf "$upload" -C "$tmp" --no-same-owner
%s(
%s)
`, shell.Quote(m.repository), n.sha256, ssh.StagingTemplate, only, install), nil
}
