package provision

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/release"
)

type bundledReleases struct {
	*localReleases
	digest string
}

func (r bundledReleases) Packages(context.Context, string) (string, error) { return r.digest, nil }

// A running cluster gets the etcd proxy only if its hosts can get HAProxy.
func TestEtcdProxyNeedsItsPackage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ bundled, apt, refusal string }{
		"an old bundle":  {"./nginx_1.22.1-9_amd64.deb", "true", "the bundle does not have it"},
		"a new bundle":   {"./haproxy_2.6.12-1_amd64.deb", "false", ""},
		"a RHEL bundle":  {"./haproxy-2.4.22-3.el9.x86_64.rpm", "false", ""},
		"no bundle":      {"", "echo 'E: Unable to locate package haproxy' >&2; exit 100", "Unable to locate"},
		"a repository":   {"", "true", ""},
		"outdated lists": {"", `case "$*" in *update) touch "$HOST/updated"; exit 100 ;; esac; test -e "$HOST/updated"`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "emei")
			f.inventory.Hosts[0].Roles = []string{inventory.RoleMaster}
			f.hosts["emei"].program(t, "apt-get", c.apt)
			f.step("emei", resource.Package{Name: "haproxy"})
			host := fact.Host{OS: "debian", OSVersion: "12", State: fact.State{Resources: map[string]*fact.Record{"package:socat": {}}}}
			delta, e := f.everything(t), f.executor()
			delta.Risks = []plan.Problem{{Code: "etcd-proxy-added"}}
			delta.Observed.Hosts["emei"] = plan.Observation{Facts: fact.NewSet(host)}
			if c.bundled != "" {
				var archive bytes.Buffer
				w := tar.NewWriter(&archive)
				if err := errors.Join(w.WriteHeader(&tar.Header{Name: c.bundled}), w.Close()); err != nil {
					t.Fatal(err)
				}
				files := &localReleases{files: map[string]string{}}
				e.Releases = bundledReleases{files, files.release(t, release.PackagesLocation(distribution.System(&host, f.Machines["emei"].Host.Arch())), archive.Bytes())}
			}
			_, err := e.Apply(t.Context(), delta)
			local, refused := errors.AsType[*LocalError](err)
			if refused != (c.refusal != "") || refused && (!strings.Contains(err.Error(), c.refusal) || !strings.Contains(local.Hint(), "etcd { direct = true }")) {
				t.Errorf("Apply: %v", err)
			}
		})
	}
}
