package packages

import (
	_ "embed"
	"regexp"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/provision/shell"
)

// relabeledPaths lists the paths that must be relabeled after the SELinux container policy package
// is installed.
var relabeledPaths = []string{"/usr/local/bin", "/opt/cni", "/etc/containerd", "/etc/docker", "/etc/kubernetes"}

type dnf struct{}

//go:embed dnf_download.sh
var dnfDownload string

func (dnf) Install(names, _, _ []string) string { return DNFScript(names) }
func (dnf) Upgrade(held []string) string        { return DNFUpgradeScript(held) }
func (dnf) OnlyFromBundle() string              { return OnlyForDNF }
func (dnf) Download() string                    { return dnfDownload }
func (dnf) failures() ([]cause, *regexp.Regexp) { return dnfCauses, unreadableRepository }

// TryDownload refreshes the metadata only after a failure, because that can take minutes.
func (dnf) TryDownload(name string) string {
	return shell.Set("name", name) + `get() { dnf -q -y "$@" --setopt=install_weak_deps=False --setopt='*.skip_if_unavailable=True' --downloadonly --destdir="$PWD" install "$name"; }
get --setopt='*.metadata_expire=never' 2>/dev/null || get --refresh
`
}

func (dnf) List() string {
	return `packages() { rpm -qa --qf '%{NAME}\n'; }` + "\n"
}

func (dnf) Uninstall() string {
	return `uninstall() { # uses dnf's cached metadata
	there=$(rpm -q --qf '%{NAME}\n' "$@" | grep -v ' ') || return 0
	dnf -q -C mark remove $there >/dev/null
	dnf -q -C repoquery --unneeded --qf '%{name}' | sort -u | grep -v -x -F -f "$originals/packages" >"$originals/gone" || true
	if [ -s "$originals/gone" ]; then
		dnf -q -y -C --setopt=clean_requirements_on_remove=False remove $(cat "$originals/gone") >&2 </dev/null
	fi
}
`
}

// Query checks the output for errors, because rpm also reports packages as not installed when it
// can't read its database. It queries kernel packages for the version of the running kernel.
func (dnf) Query() (label, script string) {
	return "rpms", distribution.KernelPackageScript + `out=
if has rpm; then
	set --
	for name in $packages; do case $name in kernel-*) set -- "$@" "$name-$(uname -r)" ;; *) set -- "$@" "$name" ;; esac; done
	out=$(rpm -q --qf '%{NAME} installed %{VERSION}-%{RELEASE}\n' "$@" 2>&1)
	if ! name=$(kernel_package) || rpm -q $name >/dev/null 2>&1; then out="$out${nl}kernel-modules-extra installed $(uname -r)"; fi
fi
case $out in
*error:*) answer rpms failed "rpm: $out" ;;
*) answer rpms ok "$(printf '%s\n' "$out" | sed -n '/^[^ ]* installed [^ ]*$/p')" ;;
esac
`
}

// DNFScript returns a script that installs packages with dnf. dnf starts no services and removes no
// conflicting packages. The script succeeds if the packages are installed in the end, even if dnf
// reports an error.
//
// The script skips unreadable repositories, because dnf would otherwise install nothing. It
// installs kernel packages in the version of the running kernel, because the newest version would
// need a reboot. If another process holds dnf's lock, dnf exits with 200 and the script exits with
// ExitBusy.
func DNFScript(names []string) string {
	return parameters(names) + shell.Set("relabeled", strings.Join(relabeledPaths, " ")) + distribution.KernelPackageScript + dnfInstall
}

// dnfCauses are the known dnf failures, matched in order.
var dnfCauses = []cause{
	{pattern: regexp.MustCompile(`This system is not registered`),
		text: "this host is not registered, so it can't get packages from Red Hat", hint: "sudo subscription-manager register"},
	{pattern: regexp.MustCompile(`There are no enabled repositories in`),
		text: "dnf has no enabled repository", hint: "sudo dnf repolist --all lists the repositories; enable the distribution's repositories, and apply again"},
	{pattern: regexp.MustCompile(`All matches were filtered out by modular filtering for argument: (\S+)`),
		text: "$1 is hidden by a module's stream", hint: "sudo dnf module list shows the streams; enable one that has the package, and apply again. sudo dnf module reset MODULE discards the chosen stream, so later updates may change its packages' versions"},
	{pattern: regexp.MustCompile(`All matches were filtered out by exclude filtering for argument: (\S+)`),
		text: "excluded on this host: $1", hint: "check `exclude` in /etc/dnf/dnf.conf and /etc/yum.repos.d, and sudo dnf versionlock list"},
	{pattern: regexp.MustCompile(`No match for argument: (kernel-\S+)`),
		text: "no repository has $1, which matches the running kernel", hint: "sudo dnf install --best kernel kernel-modules-extra installs the current kernel; reboot, and apply again", sources: true},
	{pattern: regexp.MustCompile(`No match for argument: (\S+)`),
		text: "no repository has $1", hint: "add a repository that provides it to /etc/yum.repos.d, or install it manually, and apply again", sources: true},
	{pattern: regexp.MustCompile(`At least (\d+MB) more space needed on the (\S+) filesystem`),
		text: "$1 more disk space is needed in $2", hint: "sudo dnf clean packages deletes downloaded packages; df -h shows the disk usage"},
	{pattern: regexp.MustCompile(`(?m)^ Problem(?: 1)?: (.*(?:\n  - .*)*)`),
		text: "it conflicts with installed packages: $1", hint: "check /etc/yum.repos.d for repositories of another release; kinstall never removes packages", sources: true},
	{pattern: regexp.MustCompile(`(?:Public key for (\S+) is not installed|GPG check FAILED)`),
		text: "a package is not signed by a key that the host trusts: $1", hint: "check `gpgkey` of its repository in /etc/yum.repos.d; sudo rpm --import adds a key"},
	{pattern: regexp.MustCompile(`Problem repository: \[?([^\]\s]*)`), // dnf then prints all its settings, with the passwords
		text: "the repository $1 requires signatures, but has no key", hint: "set its `gpgkey` in /etc/yum.repos.d"},
	{pattern: regexp.MustCompile(`Error downloading packages:\n +(.*)`),
		text: "$1", hint: "check that the host can reach that server, and check `proxy` in /etc/dnf/dnf.conf", sources: true},
	{pattern: regexp.MustCompile(`Error in (\S+) scriptlet in rpm package (\S+)`),
		text: "the package $2 can't be set up: its $1 script fails", hint: "sudo dnf reinstall $2 shows why; fix that, and apply again"},
}

// unreadableRepository matches the name of an unreadable repository in dnf's output, with the
// reason on the next line.
var unreadableRepository = regexp.MustCompile(`(?m)^Errors during downloading metadata for repository '([^']+)':\n +- (.*)`)

//go:embed dnf_install.sh
var dnfInstall string
