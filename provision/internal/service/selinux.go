package service

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

// needSemanage fails if semanage is missing. Its package has the same name on RHEL and Debian.
const needSemanage = `	if ! command -v semanage >/dev/null; then
		echo "can't set an SELinux label: semanage is missing; install the package policycoreutils-python-utils" >&2
		exit 1
	fi
`

// SELinuxScript returns a script that sets the SELinux booleans and port labels that a service
// needs. It skips booleans that the host's policy does not have. It also skips each setting that is
// already correct, because a change of the SELinux policy takes seconds.
func SELinuxScript(a resource.Allowed) string {
	if len(a.Booleans)+len(a.Ports) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("if selinux; then\n")
	if len(a.Booleans) > 0 {
		fmt.Fprintf(&b, `	booleans=
	for name in %s; do
		case $(getsebool "$name" 2>/dev/null) in *' off') booleans="$booleans $name=on" ;; esac
	done
	[ -z "$booleans" ] || piped setsebool -P $booleans || exit
`, shell.Join(a.Booleans...))
	}
	if len(a.Ports) > 0 {
		b.WriteString(needSemanage + "\tports=$(semanage port -l 2>&1 | sed -n 's/^http_port_t *tcp *//p' | tr -d , | tr '\\n' ' ') || exit\n")
	}
	for _, port := range a.Ports {
		fmt.Fprintf(&b, "\tcase \" $ports \" in *' %[1]d '*) ;; *) piped semanage port -a -t http_port_t -p tcp %[1]d 2>/dev/null || piped semanage port -m -t http_port_t -p tcp %[1]d || exit ;; esac\n", port)
	}
	b.WriteString("fi\n")
	return b.String()
}

// AlikeScript returns a script that tells SELinux to label the first directory like the second.
func AlikeScript(directory, like string) string {
	return fmt.Sprintf("if selinux; then\n%[1]s\tsemanage fcontext -l -C 2>&1 | grep -qxF %[2]s' = '%[3]s || piped semanage fcontext -a -e %[3]s %[2]s\nfi\n",
		needSemanage, shell.Quote(directory), shell.Quote(like))
}
