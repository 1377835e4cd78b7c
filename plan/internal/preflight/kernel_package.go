package preflight

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// kernelPackage checks that the package with br_netfilter is available. The repositories of
// Rocky Linux and AlmaLinux drop older kernels, which cloud images still have. If no repository
// answers, the check passes. dnf gets a temporary directory, so that it leaves nothing behind.
func kernelPackage() HostCondition {
	return HostCondition{
		Name:   "kernel-package",
		State:  "on RHEL 10 and its relatives, the repositories no longer have `kernel-modules-extra` for the running kernel",
		Remedy: "update the kernel, and reboot",
		on:     component.OnContainers,
		Script: beforeInstall + distribution.KernelPackageScript + `has dnf || exit
case $(uname -r) in *.el1[0-9]*) ;; *) exit ;; esac
wanted=$(kernel_package) || exit
rpm -q $wanted >/dev/null && exit
wanted=${wanted%% *}
scratch=$(mktemp -d) || exit
available=$(timeout 30 dnf -q --setopt=cachedir="$scratch" --setopt=logdir="$scratch" repoquery --qf '%{name}-%{version}-%{release}.%{arch}' "${wanted%-*-*}" | grep '^kernel')
rm -r "$scratch"
[ -n "$available" ] || { echo "` + unknown + `the kernel packages (dnf lists none)"; exit; }
echo "$available" | grep -qxF "$wanted" || echo "${wanted%-*-*}"`,
		evaluate: func(_ *model.Index, host inventory.Host, lines []string, facts fact.Host) []model.Problem {
			name := lines[0]
			return []model.Problem{{Code: "package-unavailable", Host: host.Name, Summary: fmt.Sprintf("its repositories have no %s for the running kernel %s", name, facts.Kernel),
				Hint: fmt.Sprintf("install the current kernel, and reboot:\ndnf -y install --best %s %s && reboot", model.ShellWord(strings.TrimSuffix(name, "-modules-extra")), model.ShellWord(name))}}
		},
	}
}
