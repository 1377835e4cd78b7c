package probe

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

// On rpm hosts, packages are queried by their RHEL names. If one package corresponds to several
// RHEL packages, it counts as installed only if all of them are installed.
func TestPackagesOfRHEL(t *testing.T) {
	queries := []fact.Query{
		{Kind: fact.KindPackage, Name: "conntrack"}, {Kind: fact.KindPackage, Name: "kmod"},
		{Kind: fact.KindPackage, Name: "nginx"}, {Kind: fact.KindPackage, Name: "socat"},
	}
	for shellName, shell := range shells(t) {
		m := newMachine(t, shell)
		bin, _, _ := strings.Cut(m.path, ":")
		ask := func(rpm string) (fact.Set, error) {
			write(t, filepath.Join(bin, "rpm"), "#!/bin/sh\n"+rpm, 0o755)
			const release = `$(grep -H '' /etc/os-release`
			text := strings.Replace(m.script(t, queries), release,
				`$(printf '/etc/os-release:%s\n' 'ID="rocky"' 'VERSION_ID="10.1"' 'ID_LIKE="rhel centos fedora"'; grep -H ''`, 1)
			return Parse(m.run(t, text), queries)
		}
		set, err := ask(`shift 3
for name; do
	case $name in
	nginx | conntrack-tools | kmod | container-selinux | policycoreutils-python-utils) echo "$name installed 1.4-3.el10" ;;
	*) echo "package $name is not installed" ;;
	esac
done
exit 9
`)
		if err != nil {
			t.Fatalf("%s: %v", shellName, err)
		}
		got := map[string]fact.Package{}
		for _, q := range queries {
			got[q.Name], _ = set.Package(q.Name)
		}
		there := fact.Package{Installed: true, Version: "1.4-3.el10"}
		// On RHEL 10, kmod also requires kernel-modules-extra, which the fake rpm does not list.
		want := map[string]fact.Package{"conntrack": there, "nginx": there, "socat": {}, "kmod": {}}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", shellName, diff)
		}
		if _, err := ask("echo 'error: cannot open Packages database in /var/lib/rpm' >&2\nfor name; do echo \"package $name is not installed\"; done\nexit 1\n"); err == nil || !strings.Contains(err.Error(), "cannot open Packages database") {
			t.Errorf("%s: a database that can't be read: %v", shellName, err)
		}
	}
}
