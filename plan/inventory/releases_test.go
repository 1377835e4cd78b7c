package inventory

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// `make minor` generates the flag lists for a new Kubernetes minor version. TestReleasesAreComplete
// reports what must still be added by hand to support that version.
func TestReleasesAreComplete(t *testing.T) {
	lists, _ := fs.Glob(upstream.FlagLists, "flags/kubelet-*.txt")
	for _, list := range lists {
		if minor := strings.TrimSuffix(strings.TrimPrefix(path.Base(list), "kubelet-"), ".txt"); !slices.Contains(SupportedMinors(), minor) {
			t.Errorf("add a row for %s to releases(); docs/contributing/extending.md lists the other steps", minor)
		}
	}
	for _, r := range upstream.Releases() {
		for _, program := range []string{upstream.APIServerProgram, upstream.ControllerManagerProgram, upstream.SchedulerProgram, upstream.KubeletProgram, upstream.GateList} {
			if upstream.Flags(program, r.Patch) == nil {
				t.Errorf("no list for %s %s: make minor KUBERNETES=%s ETCD=%s", program, r.Minor, r.Patch, r.Etcd)
			}
		}
		if _, err := time.Parse(time.DateOnly, r.EndOfLife); err != nil || MinorOf(r.Patch) != r.Minor || !IsVersion(r.Pause) ||
			upstream.EtcdFits(r.Etcd, r.Patch) != nil || CompareVersions(r.Containerd, r.ContainerdMin) < 0 {
			t.Errorf("the row of %s is incomplete or inconsistent: %+v", r.Minor, r)
		}
	}
	for i, older := range upstream.Releases()[1:] {
		if r := upstream.Releases()[i]; !SupportsEtcd(older.Patch, r.Etcd) {
			t.Errorf("an upgrade to %s can't be undone, because %s does not support etcd %s", r.Minor, older.Minor, r.Etcd)
		}
	}
	if newest := upstream.Releases()[0]; upstream.Flags(upstream.EtcdProgram, newest.Etcd) == nil || EtcdBefore(MinorOf(newest.Etcd)) == "" {
		t.Errorf("etcd %s needs a list of flags (make minor) and an entry in EtcdBefore", newest.Etcd)
	}
}

func TestOrderOfPreReleases(t *testing.T) {
	ordered := []string{"1.37.10", "1.38.0-alpha.3", "1.38.0-beta.0", "1.38.0-rc.2", "1.38.0-rc.10", "1.38.0", "1.38.1"}
	for i, version := range ordered[1:] {
		if !IsVersion(version) || MinorOf(version) != "1.38" || CompareVersions(ordered[i], version) >= 0 {
			t.Errorf("%s must be a version of 1.38, and newer than %s", version, ordered[i])
		}
	}
}

// withVersion returns an inventory of one host, followed by more blocks.
func withVersion(version, more string) string {
	return fmt.Sprintf("cluster \"c\" {\n version = %q\n}\nhost \"a\" {\n address = \"10.0.0.1\"\n roles = [\"etcd\", \"control-plane\"]\n taints = []\n}\n%s\n", version, more)
}

func TestVersionDiagnostics(t *testing.T) {
	ahead := func(n int) string {
		return fmt.Sprintf("1.%d.0", upstream.VersionNumbers(upstream.Releases()[0].Patch)[1]+n)
	}
	for _, tc := range []struct {
		version, more, today, want string
		refused                    bool
	}{
		{version: "1.37.3"},
		{version: "1.33.13"},
		{version: "1.34.4", today: "2026-10-27"},
		{version: "1.34.4", today: "2026-10-28", want: "end of life on 2026-10-27"},
		{version: "1.37.0-rc.1", want: "is a pre-release"},
		{version: ahead(1), more: `admission { enable = ["Future"] }`, want: "knows Kubernetes up to"},
		{version: ahead(1) + "-rc.0", want: "knows Kubernetes up to"},
		{version: ahead(2), want: "is not supported", refused: true},
		{version: "2.38.0", want: "is not supported", refused: true},
		{version: "1.37.3", more: `runtime "containerd" { version = "2.2.9" }`, want: "expected 2.3 or newer", refused: true},
		{version: "1.36.3", more: `admission { enable = ["JobValidation"] }`},
		{version: "1.37.3", more: `admission { enable = ["JobValidation"] }`, want: "removed in Kubernetes 1.37", refused: true},
		{version: "1.36.3", more: `kubelet { settings = { defaultPodSysctls = { "net.ipv4.tcp_syncookies" = "1" } } }`, want: "requires Kubernetes 1.37"},
		{version: "1.37.3", more: `etcd { args = { experimental-memory-mlock = true } }`, want: `Use "memory-mlock"`},
		{version: "1.37.3", more: `etcd { args = { experimental-enable-lease-checkpoint = true } }`, want: "feature gate LeaseCheckpoint"},
	} {
		now, _ := time.Parse(time.DateOnly, tc.today)
		inv, _, diags := loadText(withVersion(tc.version, tc.more), Options{Now: now})
		if (inv == nil) != tc.refused || len(diags) != min(1, len(tc.want)) || tc.want != "" && !strings.Contains(diags[0].Detail+Hint(diags[0]), tc.want) {
			t.Errorf("%+v:\n%s", tc, render(t, nil, diags))
		}
	}
}

func TestExistingClustersKeepMinorVersions(t *testing.T) {
	existing := FormatLock(Lock{Artifacts: map[string]string{
		"github.com/containerd/containerd/releases/download/v2.4.2/containerd-2.4.2-linux-amd64.tar.gz": strings.Repeat("a", 64),
		"github.com/etcd-io/etcd/releases/download/v3.6.16/etcd-v3.6.16-linux-amd64.tar.gz":             strings.Repeat("b", 64),
	}})
	newest := FormatLock(Lock{Artifacts: map[string]string{
		"github.com/containerd/containerd/releases/download/v2.3.9/containerd-2.3.9-linux-amd64.tar.gz": strings.Repeat("a", 64),
		"github.com/etcd-io/etcd/releases/download/v3.7.5/etcd-v3.7.5-linux-amd64.tar.gz":               strings.Repeat("b", 64),
	}})
	const standalone = `cluster "c" {}
network "flannel" { store = "etcd" }
host "a" {
  address = "10.0.0.1"
  roles   = ["etcd", "container"]
}`
	for _, tc := range []struct {
		source string
		lock   []byte
		want   string // the minor versions of etcd and containerd
	}{
		{withVersion("1.36.3", ""), nil, "3.6 2.4"},
		{withVersion("1.36.3", ""), existing, "3.6 2.4"},
		{withVersion("1.37.3", ""), nil, "3.7 2.3"},
		{withVersion("1.37.3", ""), existing, "3.7 2.4"},
		{withVersion("1.37.3", `runtime "containerd" { version = "2.3.9" }`), existing, "3.7 2.3"},
		{withVersion("1.36.3", ""), newest, "3.7 2.3"},
		{withVersion("1.35.4", ""), newest, "3.6 2.3"},
		{standalone, nil, "3.7 2.3"},
		{standalone, existing, "3.6 2.4"},
	} {
		inv, _, diags := Load("/c.hcl", Options{HomeDir: "/home/user", ReadFile: func(file string) ([]byte, error) {
			if file == "/c.hcl" {
				return []byte(tc.source), nil
			}
			return tc.lock, nil
		}})
		if inv == nil {
			t.Fatal(render(t, nil, diags))
		}
		if got := MinorOf(inv.Etcd.Version) + " " + MinorOf(inv.Hosts[0].Runtime.Version); got != tc.want {
			t.Errorf("got %s, want %s, with a lock file of %d bytes and:\n%s", got, tc.want, len(tc.lock), tc.source)
		}
	}
}

func TestUpgradeWarnings(t *testing.T) {
	const affected = "kubelet { settings = { eventRecordQPS = 0 } }\nkube_proxy { mode = \"ipvs\" }"
	for source, want := range map[string]int{withVersion("1.36.3", affected): 0, withVersion("1.37.3", ""): 1, withVersion("1.37.3", affected): 3} {
		inv, _, diags := loadText(source, Options{})
		if inv == nil {
			t.Fatal(render(t, nil, diags))
		}
		if got := inv.UpgradeWarnings(); len(got) != want {
			t.Errorf("got %q, want %d warnings for:\n%s", got, want, source)
		}
	}
}
