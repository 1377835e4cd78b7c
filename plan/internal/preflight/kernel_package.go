package preflight

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// kernelPackage lists the available versions of the package with br_netfilter. The repositories of
// Rocky Linux and AlmaLinux drop older kernels, which cloud images still have. If no repository
// answers, the list is empty. dnf gets a temporary directory, so that it leaves nothing behind.
func kernelPackage() HostCondition {
	return HostCondition{
		Name:   "kernel-package",
		State:  "on RHEL 10 and its relatives, the repositories no longer have `kernel-modules-extra` for the running kernel",
		Remedy: "update the kernel, and reboot",
		on:     component.OnContainers,
		Script: beforeInstall + `has dnf || exit
case $(uname -r) in *.el1[0-9]*) ;; *) exit ;; esac
rpm -q "kernel-modules-extra-$(uname -r)" >/dev/null && exit
scratch=$(mktemp -d) || exit
timeout 30 dnf -q --setopt=cachedir="$scratch" --setopt=logdir="$scratch" repoquery --qf '%{version}-%{release}.%{arch}' kernel-modules-extra | grep '^[0-9]'
rm -r "$scratch"`,
		evaluate: func(_ *model.Index, host inventory.Host, lines []string, facts fact.Host) []model.Problem {
			if slices.Contains(lines, facts.Kernel) {
				return nil
			}
			return []model.Problem{{Code: "package-unavailable", Host: host.Name, Summary: fmt.Sprintf("its repositories have no kernel-modules-extra for the running kernel %s", facts.Kernel),
				Hint: "install the current kernel, and reboot:\ndnf -y install --best kernel kernel-modules-extra && reboot"}}
		},
	}
}
