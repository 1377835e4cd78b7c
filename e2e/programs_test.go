package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// stripScript removes the undocumented programs from a machine. It is a format string with three
// lists as arguments:
//   - the required programs, which stay
//   - the installed packages, whose programs stay, like those of systemd and sshd
//   - the optional programs, which are deleted
//
// Every other program is replaced with a stub that logs calls from SSH sessions. The log is needed
// because a kinstall script might ignore the failure of a missing program.
const stripScript = `set -e
required=%q packages=%q optional=%q
names=" $required " targets=' '
for name in $required; do
	if file=$(command -v "$name"); then file=$(readlink -f "$file"); names="$names${file##*/} "; fi
done
for file in $(dpkg-query -L $packages systemd systemd-sysv openssh-server dbus-daemon 2>/dev/null | grep 'bin/'); do
	targets="$targets$(readlink -f "$file") "
done
printf '#!/bin/sh\n[ -z "${SSH_CONNECTION-}" ] || echo "$0 $*" >>/run/undocumented\nexit 127\n' >/usr/lib/undocumented
chmod 0755 /usr/lib/undocumented
: >/run/undocumented
others=
for file in /usr/bin/* /usr/sbin/*; do
	case $names in *" ${file##*/} "*) continue ;; esac
	case $targets in *" $(readlink -f "$file") "*) continue ;; esac
	others="$others $file"
done
for file in $others; do ln -sfn /usr/lib/undocumented "$file"; done
for name in $optional; do rm -f "/usr/bin/$name" "/usr/sbin/$name"; done
`

// TestDocumentedPrograms installs and resets a machine that has only the programs that
// docs/getting-started/requirements.md requires.
func TestDocumentedPrograms(t *testing.T) {
	partOf(t, "distributions")
	page, err := os.ReadFile("../docs/getting-started/requirements.md")
	if err != nil {
		t.Fatal(err)
	}
	code := regexp.MustCompile("`([\\w-]+)`")
	listed := func(heading string) string {
		_, section, _ := strings.Cut(string(page), "### "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n#")
		var names []string
		for _, match := range code.FindAllStringSubmatch(section, -1) {
			names = append(names, match[1])
		}
		if len(names) == 0 {
			t.Fatalf("the page lists nothing under %q", heading)
		}
		return strings.Join(names, " ")
	}
	const host = "taishan"
	w := newWorld(t, "e2e-programs", kubernetes("single")...)
	w.ssh(t, host, fmt.Sprintf(stripScript, listed("Required programs"), listed("Installed packages"), listed("Optional programs")))
	defer func() {
		if calls := w.ssh(t, host, "sort -u /run/undocumented"); calls != "" {
			t.Errorf("scripts called undocumented programs:\n%s", calls)
		}
	}()
	tell(t, []chapter{
		{"the plan refuses a host without tar", func(t *testing.T) {
			w.ssh(t, host, "mv /usr/bin/tar /root/")
			if r := w.run(t, "apply", "-yes", w.inventory); r.code == 0 || !strings.Contains(r.stdout+r.stderr, "apt-get install tar") {
				t.Errorf("apply: %s", r)
			}
			w.ssh(t, host, "mv /root/tar /usr/bin/")
		}},
		{"install", func(t *testing.T) {
			w.apply(t)
			w.unchanged(t)
		}},
		{"take a snapshot", func(t *testing.T) {
			w.ssh(t, host, "/usr/local/lib/kinstall/backup.sh")
		}},
		{"reset", func(t *testing.T) {
			w.mustRun(t, "reset", w.inventory, "-confirm", "solo")
			if rules := w.ssh(t, host, "iptables-save"); strings.Contains(rules, "KUBE-") {
				t.Errorf("rules remain:\n%s", rules)
			}
		}},
	})
}
