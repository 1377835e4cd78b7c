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

// TryDownload repeats a failed download with current lists, but keeps the host's own lists.
func (apt) TryDownload(name string) string {
	return shell.Set("name", name) + `get() { apt-get -qq -o APT::Sandbox::User=root -o Acquire::Retries=0 -o Acquire::http::Timeout=15 "$@"; }
if get download "$name" 2>/dev/null; then exit 0; fi
mkdir -p lists/partial
get -o Dir::State::lists="$PWD/lists" -o Dir::Cache="$PWD" update || true
get -o Dir::State::lists="$PWD/lists" -o Dir::Cache="$PWD" download "$name"
`
}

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
	script := parameters(names) + aptFunction + "disable() {\n\t:\n" + disableScript(disabled) + "}\n"
	if len(heldBack) > 0 {
		script += shell.Set("held_back", strings.Join(heldBack, " ")) + preventStartScript
	}
	return script + aptInstall
}

// preventStartScript prevents packages from starting the given units, by writing a temporary
// policy-rc.d (see Debian's invoke-rc.d(8)). Most machines have no such file. If the user has
// created one, the script keeps it, and the user's policy applies instead.
//
// A killed script leaves the temporary policy on the host until the next run. The policy therefore
// reads the unit names from an environment variable, so that it has no effect on other
// installations.
//
//go:embed apt_prevent_start.sh
var preventStartScript string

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

//go:embed apt.sh
var aptFunction string

//go:embed apt_install.sh
var aptInstall string
