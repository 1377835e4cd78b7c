package preflight

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// ProgramSet lists required programs that come from one package. Programs holds their names,
// separated by spaces. Debian and RHEL hold the package's name in those distribution families.
type ProgramSet struct{ Programs, Debian, RHEL string }

// RequiredPrograms lists the programs that must already be installed on a host, because kinstall's
// scripts call them. kinstall can't install them itself: it needs them earlier, to read the host's
// state and to unpack the packages of an air-gapped bundle.
var RequiredPrograms = []ProgramSet{
	{"awk", "mawk", "gawk"},
	{"base64 cat chmod chown cp cut date dd df env head id install ln ls mkdir mktemp mv od readlink rm rmdir sha256sum sleep sort stat sync tail timeout touch tr true uname uniq wc", "coreutils", "coreutils"},
	{"bash", "bash", "bash"},
	{"find", "findutils", "findutils"},
	{"flock nsenter unshare", "util-linux", "util-linux"},
	{"getent", "libc-bin", "glibc-common"},
	{"grep", "grep", "grep"},
	{"groupadd groupdel useradd userdel", "passwd", "shadow-utils"},
	{"gzip", "gzip", "gzip"},
	{"hostname", "hostname", "hostname"},
	{"ip ss", "iproute2", "iproute"},
	{"mount swapoff swapon umount", "mount", "util-linux"},
	{"sed", "sed", "sed"},
	{"tar", "tar", "tar"},
}

func requiredPrograms() HostCondition {
	return HostCondition{
		Name:   "programs",
		State:  "a [required program](../getting-started/requirements.md#required-programs) is missing, such as `tar` on a minimal RHEL",
		Remedy: "install its package; the plan prints the command",
		Script: `for program; do has "$program" || echo "$program"; done`,
		args: func(*model.Index, inventory.Host) []string {
			var names []string
			for _, set := range RequiredPrograms {
				names = append(names, strings.Fields(set.Programs)...)
			}
			return names
		},
		evaluate: func(_ *model.Index, host inventory.Host, missing []string, facts fact.Host) []model.Problem {
			release, _ := distribution.Of(&facts)
			var packages []string
			for _, set := range RequiredPrograms {
				name := set.Debian
				if release.Like().Name == distribution.RedHat {
					name = set.RHEL
				}
				needed := slices.ContainsFunc(strings.Fields(set.Programs), func(program string) bool { return slices.Contains(missing, program) })
				if needed && !slices.Contains(packages, name) {
					packages = append(packages, name)
				}
			}
			return []model.Problem{{Code: "programs-missing", Host: host.Name, Summary: "lacks required programs: " + strings.Join(missing, ", "),
				Hint: fmt.Sprintf("install them:\n%s %s", release.Like().Install, strings.Join(packages, " "))}}
		},
	}
}
