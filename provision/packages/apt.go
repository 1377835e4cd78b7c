package packages

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"

	"github.com/kinstall/kinstall/provision/shell"
)

type apt struct{}

//go:embed apt_download.sh
var aptDownload string

func (apt) Install(names, disabled, heldBack []string) string {
	return APTScript(names, disabled, heldBack)
}
func (apt) Upgrade(held []string) string        { return APTUpgradeScript(held) }
func (apt) OnlyFromBundle() string              { return OnlyForAPT }
func (apt) Download() string                    { return aptDownload }
func (apt) failures() ([]cause, *regexp.Regexp) { return aptCauses, unreadableSource }

func (apt) List() string {
	return `packages() { dpkg-query -W -f '${db:Status-Status} ${Package}\n' | sed -n 's/^installed //p'; }` + "\n"
}

func (apt) Uninstall() string {
	return `uninstall() {
	export DEBIAN_FRONTEND=noninteractive
	there=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' -- "$@" 2>/dev/null | sed -n 's/^installed //p')
	if [ -n "$there" ]; then apt-mark auto $there >/dev/null; fi
	apt-get -s autoremove | sed -n 's/^Remv \([^ :]*\).*/\1/p' | grep -v -x -F -f "$originals/packages" >"$originals/gone" || true
	if [ -s "$originals/gone" ]; then
		apt-get -q -y -o DPkg::Lock::Timeout=300 purge $(cat "$originals/gone") >&2 </dev/null
	fi
}
`
}

// Query accepts the exit status 1, which dpkg-query has if a package is unknown.
func (apt) Query() (label, script string) {
	return "packages", `out= status=0
if has dpkg-query; then
	out=$(dpkg-query -W -f '${Package} ${db:Status-Status} ${Version}\n' -- $packages 2>/dev/null) || status=$?
fi
if [ "$status" -le 1 ]; then
	answer packages ok "$out"
else
	answer packages failed "dpkg-query: exit status $status: $(dpkg-query -W -f '' -- $packages 2>&1)"
fi
`
}

// APTScript returns a script that installs packages with apt. The packages are prevented from
// starting the systemd units listed in the last argument.
//
// The script never removes a conflicting package, such as docker-ce when it installs docker.io;
// that is the user's decision. If the installation fails, the package lists may be outdated, so the
// script updates them and tries again. It ignores package sources that are unavailable. The script
// succeeds if the packages are installed in the end, even if apt reports an error, because apt also
// fails when an unrelated package can't be configured.
//
// The script disables Ubuntu's needrestart for this installation. needrestart would restart every
// service whose libraries were replaced, but kinstall must restart services itself, in rolling
// updates.
func APTScript(names, disabled, heldBack []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, `export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
apt() {
	apt-get -q -y -o DPkg::Lock::Timeout=0 "$@" >"$kinstall_run.apt" 2>&1 && return
	said=$(cat "$kinstall_run.apt")
	case $said in *'Could not get lock'*) exit %d ;; esac
	return 1
}
install() {
	apt --no-install-recommends --no-remove -o Dpkg::Options::=--force-confold install "$@" && return
	found=$(dpkg-query -W -f '${db:Status-Status}\n' -- "$@" 2>/dev/null) && [ "$(printf '%%s\n' "$found" | sort -u)" = installed ]
}
`, ExitBusy)
	if len(heldBack) > 0 {
		fmt.Fprintf(&b, preventStartScript, shell.Quote(strings.Join(heldBack, " ")))
	}
	fmt.Fprintf(&b, `set -- %[1]s
disable() {
	:
%[2]s}
ended() {
	if [ "$#" -gt 0 ]; then return; fi
	disable
	exit 0
}
if install "$@"; then set --; fi
ended "$@"
case $said in
*'dpkg --configure -a'*)
	dpkg --force-confold --configure -a >/dev/null 2>&1 || true
	if install "$@"; then set --; fi
	ended "$@"
	;;
esac
said=
apt update || true
lists=$said
for name; do # one unavailable package would block the others
	shift
	if ! install "$name"; then
		set -- "$@" "$name"
		printf '%[3]s%%s\n%%s\n' "$name" "$said" >&2
	fi
done
ended "$@"
disable # for the packages that were installed
printf '%[4]s\n%%s\n%[5]s\n' "$lists" >&2
grep -r -H -s -E '^[[:space:]]*(deb|URIs:)' /etc/apt/sources.list /etc/apt/sources.list.d >&2 || true
exit 1
`, shell.Join(names...), disableScript(disabled), packageMark, listsMark, sourcesMark)
	return b.String()
}

// preventStartScript prevents packages from starting the given units, by writing a temporary
// policy-rc.d (see Debian's invoke-rc.d(8)). Most machines have no such file. If the user has
// created one, the script keeps it, and the user's policy applies instead.
//
// A killed script leaves the temporary policy on the host until the next run. The policy therefore
// reads the unit names from an environment variable, so that it has no effect on other
// installations.
const preventStartScript = `policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ] || grep -q KINSTALL_HELD_BACK "$policy"; then
	trap 'rm -f -- "$policy" "$policy.kinstall"' EXIT
	printf '%%s\n' '#!/bin/sh
# Written by kinstall for as long as it installs packages: services that it
# configures are started after that.
for word; do
	case " ${KINSTALL_HELD_BACK-} " in *" ${word%%.service}.service "*) exit 101 ;; esac
done
exit 0' >"$policy.kinstall"
	chmod 0755 "$policy.kinstall"
	mv -f -- "$policy.kinstall" "$policy"
	export KINSTALL_HELD_BACK=%s
fi
`

// disableScript returns a script that removes the given symlinks, which packages create to enable
// their default configuration files. A symlink is kept if the user has modified the file that it
// points to.
func disableScript(links []string) string {
	var b strings.Builder
	for _, link := range links {
		fmt.Fprintf(&b, `	link=%s
	if [ -L "$link" ] && file=$(readlink -f -- "$link") && owner=$(dpkg-query -S "$file" 2>/dev/null); then
		case $(dpkg -V "${owner%%%%:*}" 2>/dev/null || true) in *"$file"*) ;; *) rm -f -- "$link" ;; esac
	fi
`, shell.Quote(link))
	}
	return b.String()
}

// aptCauses are the known apt failures. The first match is used. The patterns can be in English,
// because package ssh sets an English locale.
var aptCauses = []cause{
	{pattern: regexp.MustCompile(`E: (?:Unable to locate package |Package ')([^\s']+)`),
		text: "no package source has $1", hint: "add a source that provides it to /etc/apt/sources.list.d, or install it manually, and apply again", sources: true},
	{pattern: regexp.MustCompile(`(?m)^E: ((?:Malformed|Type|Conflicting values) .*)\n(?:.*\n)*E: The list of sources could not be read`),
		text: "apt can't read its sources: $1", hint: "fix or remove that file, and apply again"},
	{pattern: regexp.MustCompile(`(?m)^E: (Failed to fetch .*)`),
		text: "$1", hint: "check that the host can reach that server, and check the proxy in /etc/apt/apt.conf.d", sources: true},
	{pattern: regexp.MustCompile(`The following held packages will be changed:\n((?: +.*\n)+)`),
		text: "on hold on this host: $1", hint: "sudo apt-mark unhold $1"},
	{pattern: regexp.MustCompile(`The following packages will be REMOVED:\n((?: +.*\n)+)(?s:.*)E: Packages need to be removed`),
		text: "it conflicts with $1", hint: "kinstall never removes packages. Check what depends on it with apt-get -s remove $1; sudo apt-get remove $1 stops and uninstalls all of that"},
	{pattern: regexp.MustCompile(`The following packages have unmet dependencies:\n +(.*)\n`),
		text: "it has unmet dependencies: $1", hint: "check for held packages (apt-mark showhold) and for sources of another release; apt-get -f install fixes an incomplete installation", sources: true},
	{pattern: regexp.MustCompile(`dpkg: error processing package (\S+) .*\n *(.*)`),
		text: "the package $1 can't be set up: $2", hint: "sudo dpkg --configure $1 shows why; fix that, and apply again"},
	{pattern: regexp.MustCompile(`dpkg was interrupted`),
		text: "an earlier installation was interrupted, and can't be finished", hint: "sudo dpkg --configure -a shows why; fix that, and apply again"},
	{pattern: regexp.MustCompile(`E: You don't have enough free space in (\S+?)\.?\n`),
		text: "not enough disk space in $1", hint: "sudo apt-get clean deletes downloaded packages; df -h shows the disk usage"},
}

// unreadableSource matches an unreadable source in the output of `apt-get -q update`: "Err:5
// http://mirror.example/debian bookworm InRelease", with the reason on the next line.
var unreadableSource = regexp.MustCompile(`(?m)^Err:\d+ (\S+) .*\n +(.*)`)
