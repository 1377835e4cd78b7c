package software

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/transfer"
	"github.com/kinstall/kinstall/provision/packages"
	"github.com/kinstall/kinstall/provision/release"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// FindRepositories finds, for each host that needs packages, the package repository in the
// air-gapped bundle that matches the host's distribution and architecture. It stores the results in
// ap.Repositories.
func (ap *Appliers) FindRepositories(ctx context.Context) error {
	ap.Repositories = map[string]transfer.File{}
	for _, item := range ap.Delta.Items {
		if _, ok := item.Step.Resource.(resource.Package); !ok || !item.Change.Changes() || ap.Files.Releases == nil {
			continue
		}
		host := ap.Fleet.Machines[item.Step.Host].Host
		facts := ap.Facts(host.Name)
		system := distribution.System(&facts.Host, host.Arch())
		digest, err := ap.Files.Releases.Packages(ctx, system)
		if err != nil {
			return err
		}
		if digest != "" {
			ap.Repositories[host.Name] = transfer.File{Location: release.PackagesLocation(system), SHA256: digest}
		}
	}
	return nil
}

// fromBundle wraps an apt or dnf script so that it installs packages only from the repository in
// the air-gapped bundle. The host's own package sources and lists are not changed. If no bundled
// repository is used for this host, fromBundle returns the script unchanged.
func (ap *Appliers) fromBundle(ctx context.Context, t *step.Task, install string) (script string, err error) {
	n, bundled := ap.Repositories[t.Step.Host]
	if !bundled {
		return install, nil
	}
	m := ap.managerOf(t.Step.Host)
	if m.repository == "" {
		if m.repository, err = ap.Files.Release(ctx, t, n); err != nil {
			m.repository = ""
			return "", err
		}
	}
	t.Report("installing from " + n.Location)
	return fmt.Sprintf(`upload=%s
echo "%s  $upload" | sha256sum --check --quiet >&2
tmp=$(mktemp -d %s)
tar -xf "$upload" -C "$tmp" --no-same-owner
%s(
%s)
`, shell.Quote(m.repository), n.SHA256, ssh.StagingTemplate, packages.For(&t.Facts.Host).OnlyFromBundle(), install), nil
}
