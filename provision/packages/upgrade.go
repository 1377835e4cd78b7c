package packages

import (
	"cmp"
	_ "embed"
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// upgradeName takes the place of a package name in the error output of an upgrade.
const upgradeName = "(upgrade)"

// failUpgrade defines a function that prints the variable "said" in the format that Explain reads,
// and exits.
const failUpgrade = `fail() {
	printf '` + packageMark + upgradeName + `\n%s\n` + listsMark + `\n' "$said" >&2
	exit 1
}
`

// APTUpgradeScript returns a script that upgrades all packages except the given ones. It installs
// new dependencies, such as kernels, but removes no package and keeps modified configuration files.
// It fails if a package source can't be read, because the host would then miss updates.
//
// The packages are pinned in a preferences file that only this script uses. Unlike apt-mark hold,
// that leaves the user's holds alone, and leaves nothing behind if the script is killed.
func APTUpgradeScript(held []string) string {
	return failUpgrade + parameters(held) + aptFunction + aptUpgrade
}

// DNFUpgradeScript returns a script that upgrades all packages except the given ones. dnf adds them
// to the user's own excludes. With --nobest, dnf also keeps the packages whose new version needs a
// new version of an excluded package.
func DNFUpgradeScript(held []string) string {
	exclude := ""
	if len(held) > 0 {
		exclude = shell.Quote("--exclude=" + strings.Join(held, ","))
	}
	return failUpgrade + fmt.Sprintf(`code=0
umask 022
dnf -y --setopt=exit_on_lock=True '--setopt=*.skip_if_unavailable=False' --refresh --nobest %s upgrade >"$kinstall_run.dnf" 2>&1 || code=$?
said=$(cat "$kinstall_run.dnf")
case $code in
0) ;;
200) exit %d ;;
*) fail ;;
esac
`, exclude, ExitBusy)
}

// markHeld prints the names in $outdated, and marks those that are also in $held.
const markHeld = `for name in $outdated; do
	if echo "$held" | grep -qxF -- "$name"; then echo "$name held"; else echo "$name"; fi
done
`

func (apt) Outdated() string {
	return `listed=$(apt list --upgradable) && held=$(apt-mark showhold) || exit
outdated=$(echo "$listed" | sed -n 's|/.*||p' | sort -u)
` + markHeld
}

// Outdated needs two commands, because only check-update applies the version locks.
func (dnf) Outdated() string {
	return `outdated=$(dnf -q --disableexcludes=all repoquery --upgrades --qf '%{name}') || exit
listed=$(dnf -q check-update) || [ $? = 100 ] || exit
allowed=$(echo "$listed" | sed -n 's/ .*//; s/\.[^.]*$//p')
held=$(echo "$outdated" | grep -vxF -- "$allowed" || true)
` + markHeld
}

// ExplainUpgrade uses the output of a failed upgrade script to explain the failure.
func ExplainUpgrade(label string, exit *ssh.ExitError) error {
	return cmp.Or(Explain(upgradeName, label, exit), error(exit))
}

//go:embed apt_upgrade.sh
var aptUpgrade string
