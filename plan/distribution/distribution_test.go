package distribution

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

var update = flag.Bool("update", false, "rewrite the tables in docs/reference/distributions.md")

func TestDistributionLookup(t *testing.T) {
	for _, tt := range []struct {
		id, version, like string
		want              string // "ID VERSION SUPPORT", or "" for an unknown distribution
	}{
		{"debian", "12", "", "debian 12 tried"},
		{"debian", "13", "", "debian 13 tried"},
		{"debian", "14", "", "debian 13 untried"},
		{"debian", "10", "", "debian 11 untried"},
		{"debian", "", "", "debian 13 untried"}, // Debian testing has no version
		{"ubuntu", "24.04", "debian", "ubuntu 24.04 untried"},
		{"ubuntu", "25.10", "debian", "ubuntu 24.04 untried"},
		{"linuxmint", "22.1", "ubuntu debian", "linuxmint 22.1 untried"},
		{"rocky", "9.6", "rhel centos fedora", "rhel 9 untried"},
		{"almalinux", "10.1", "rhel centos fedora", "rhel 10 untried"},
		{"centos", "10", "rhel fedora", "rhel 10 untried"},
		{"ol", "9.4", "fedora", "rhel 9 untried"},
		{"rhel", "8.10", "fedora", "rhel 8 refused"},
		{"centos", "7", "rhel fedora", "rhel 8 refused"},
		{"fedora", "43", "", ""},
		{"alpine", "3.22", "", ""},
		{"", "", "", ""},
	} {
		release, known := Of(&fact.Host{OS: tt.id, OSVersion: tt.version, OSLike: strings.Fields(tt.like)})
		got := ""
		if known {
			got = release.ID + " " + release.Version + " " + string(release.Support)
		}
		if got != tt.want {
			t.Errorf("%s %s: %q, want %q", tt.id, tt.version, got, tt.want)
		}
	}
}

func TestPackages(t *testing.T) {
	for _, tt := range []struct {
		id, version, name string
		want              []string
	}{
		{"debian", "12", "docker.io", []string{"docker.io"}},
		{"debian", "13", "docker.io", []string{"docker.io", "docker-cli"}},
		{"ubuntu", "24.04", "docker.io", []string{"docker.io"}},
		{"debian", "13", "nginx", []string{"nginx"}},
		{"ol", "9.4", "conntrack", []string{"conntrack-tools"}},
		{"ol", "9.4", "kmod", []string{"kmod", "container-selinux", "policycoreutils-python-utils"}},
		{"ol", "10", "kmod", []string{"kmod", "container-selinux", "policycoreutils-python-utils", "kernel-modules-extra"}},
		{"ol", "9.4", "nginx", []string{"nginx", "policycoreutils-python-utils"}},
		{"ol", "9.4", "bird2", nil},
	} {
		release, _ := Of(&fact.Host{OS: tt.id, OSVersion: tt.version})
		if diff := cmp.Diff(tt.want, release.Packages(tt.name)); diff != "" {
			t.Errorf("%s of %s %s (-want +got):\n%s", tt.name, tt.id, tt.version, diff)
		}
		for _, name := range tt.want {
			if !slices.Contains(PackageNames(tt.name), name) {
				t.Errorf("%s is not asked for where %s is wanted", name, tt.name)
			}
		}
	}
}

// Each distribution's releases must be sorted from old to new. The function Of relies on this order
// to find the closest older release for an unlisted version.
func TestTableIsInOrder(t *testing.T) {
	for i := 1; i < len(releases); i++ {
		before, r := releases[i-1], releases[i]
		if before.ID == r.ID && compareVersions(before.Version, r.Version) >= 0 {
			t.Errorf("%s %s is listed after %s", r.Name, r.Version, before.Version)
		}
	}
}

// TestDistributionsAreDocumented checks that the tables in distributions.md are up to date.
func TestDistributionsAreDocumented(t *testing.T) {
	var releasesTable, packagesTable strings.Builder
	releasesTable.WriteString("| distribution | support | package manager | default firewall | security module | C library | remark |\n|---|---|---|---|---|---|---|\n")
	for _, r := range releases {
		fmt.Fprintf(&releasesTable, "| %s %s | %s | %s | %s | %s | glibc %s | %s |\n", r.Name, r.Version, supportText[r.Support], r.Family.Manager, r.Family.Firewall, r.Family.Confinement, r.Glibc, r.Remark)
	}
	var pathsTable strings.Builder
	pathsTable.WriteString("| Debian's path | distribution | path |\n|---|---|---|\n")
	for _, path := range sortedKeys(paths) {
		for _, where := range sortedKeys(paths[path]) {
			fmt.Fprintf(&pathsTable, "| `%s` | %s | `%s` |\n", path, where, paths[path][where])
		}
	}
	packagesTable.WriteString("| Debian's package | distribution | packages |\n|---|---|---|\n")
	for _, name := range sortedKeys(packages) {
		for _, where := range sortedKeys(packages[name]) {
			there := "unavailable"
			if other := packages[name][where]; len(other) > 0 {
				there = "`" + strings.Join(other, "`, `") + "`"
			}
			fmt.Fprintf(&packagesTable, "| `%s` | %s | %s |\n", name, title(where), there)
		}
	}
	const page = "../../docs/reference/distributions.md"
	content, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	text := string(content)
	for name, table := range map[string]string{"releases": releasesTable.String(), "packages": packagesTable.String(), "paths": pathsTable.String()} {
		begin, end := "<!-- table of "+name+" in plan/distribution/table.go -->\n", "<!-- end of table -->\n"
		before, rest, ok := strings.Cut(text, begin)
		_, after, there := strings.Cut(rest, end)
		if !ok || !there {
			t.Fatalf("%s has no lines %q and %q", page, begin, end)
		}
		text = before + begin + table + end + after
	}
	switch {
	case text == string(content):
	case *update:
		if err := os.WriteFile(page, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s has another table: go test ./plan/distribution -update", page)
	}
}

// supportText names the support levels in the reference.
var supportText = map[Support]string{Tried: "tested", Untried: "untested", Refused: "unsupported"}

func sortedKeys[V any](m map[string]V) []string {
	var keys []string
	for key := range m {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

// title converts a key such as "debian 13" to a display name such as "Debian 13".
func title(where string) string {
	id, version, ok := strings.Cut(where, " ")
	if !ok {
		return where
	}
	return map[string]string{"debian": "Debian", "ubuntu": "Ubuntu", "rhel": "RHEL"}[id] + " " + version
}
