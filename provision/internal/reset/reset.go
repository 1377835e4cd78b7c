// Package reset saves the original state of hosts, and restores it for `kinstall reset`.
package reset

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// Reset returns a host to its state before kinstall first changed it, using the saved original
// files and settings. The script is idempotent and deletes the saved originals last, so the next
// run can finish an interrupted reset.
func Reset(ctx context.Context, t *step.Task, r resource.Reset) (fact.Record, error) {
	originals, err := r.Originals(t.Facts)
	if err != nil {
		return fact.Record{}, err
	}
	uninstall := ""
	if r.Packages {
		uninstall = "uninstall"
		if release, _ := distribution.Of(&t.Facts.Host); release.Installs(distribution.DNF) {
			uninstall = "uninstall_rpms"
		}
	}
	script := fleet.GuardScript(fact.OriginalsPath, t.Change.Evidence) + Script(originals, uninstall)
	if err := t.Machine.Write(ctx, fleet.Command(t.Label, fleet.ScriptHeader+script)); err != nil {
		return fact.Record{}, err
	}
	t.Machine.State.Load(fact.State{Version: fact.StateVersion}) // the script deleted the state file
	return fact.Record{}, nil
}

// Script returns a script that restores the given original files and settings, using the shell
// functions in Functions. The order of the commands ensures that nothing is removed while it
// is still needed. The string argument is the name of the shell function that uninstalls packages,
// or "" to keep the packages.
func Script(originals []fact.Original, uninstall string) string {
	var b strings.Builder
	b.WriteString(Functions)
	each := func(kind fact.OriginalKind, wanted func(fact.Original) bool, do string) {
		for _, o := range originals {
			if o.Kind == kind && wanted(o) {
				fmt.Fprintf(&b, "%s %s\n", do, shell.Join(o.Name, o.Value))
			}
		}
	}
	absent := fact.Original.Absent
	present := func(o fact.Original) bool { return !o.Absent() }
	// Stop the units that did not exist before kinstall. This includes the units of an interrupted
	// installation, which the state file does not list.
	each(fact.OriginalUnit, absent, "stop")
	b.WriteString("rules\n")
	each(fact.OriginalLink, absent, "unlink_interface")
	if uninstall != "" {
		var names []string
		for _, o := range originals {
			if o.Kind == fact.OriginalPackage && o.Absent() {
				names = append(names, o.Name)
			}
		}
		if len(names) > 0 {
			fmt.Fprintf(&b, "%s %s\n", uninstall, shell.Join(names...))
		}
	}
	each(fact.OriginalFile, absent, "remove")
	each(fact.OriginalFile, present, "put_back")
	each(fact.OriginalDirectory, func(o fact.Original) bool { return o.Absent() || o.WasEmpty() }, "clear")
	each(fact.OriginalDirectory, present, "own")
	parents := slices.Clone(originals)
	slices.SortFunc(parents, func(a, b fact.Original) int { return strings.Compare(b.Name, a.Name) }) // children before their parents
	for _, o := range parents {
		if o.Absent() && (o.Kind == fact.OriginalParent || o.Kind == fact.OriginalDirectory) {
			fmt.Fprintf(&b, "rmdir -- %s 2>/dev/null || true\n", shell.Quote(o.Name))
		}
	}
	each(fact.OriginalSysctl, present, "parameter")
	each(fact.OriginalHostname, present, "name_host")
	each(fact.OriginalUser, absent, "remove_user")
	each(fact.OriginalGroup, absent, "remove_group")
	b.WriteString("systemctl daemon-reload\n")
	each(fact.OriginalSwap, func(o fact.Original) bool { return present(o) && o.Value != "" }, "swap_on")
	each(fact.OriginalUnit, present, "as_before")
	b.WriteString("rm -rf -- /var/lib/kinstall\n")
	return b.String()
}

// Functions defines the shell functions that Script calls. Most of them restore one file,
// unit or setting: $1 is its name, and $2 is the value that was saved before kinstall changed it.
//
// The functions never delete the content of a directory while a file system is mounted below it,
// because that would delete the data in pod volumes.
const Functions = hostapply.RemoveChainsFunction + `originals=/var/lib/kinstall/originals
has() { command -v "$1" >/dev/null 2>&1; }
stop() {
	if [ "$(systemctl show --property=LoadState --value -- "$1")" = loaded ]; then
		systemctl disable --now --quiet -- "$1"
		systemctl reset-failed -- "$1" 2>/dev/null || true
	fi
}
rules() { # removes the rules of kube-proxy, kubelets and CNI plugins
	remove_chains '` + hostapply.ClusterChains + `'
	if has nft; then
		for table in 'ip kube-proxy' 'ip6 kube-proxy' 'inet cni_hostport'; do
			if nft list table $table >/dev/null 2>&1; then nft delete table $table; fi
		done
	fi
	if has ipvsadm && ip link show dev kube-ipvs0 >/dev/null 2>&1; then
		ipvsadm --clear
		for set in $(ipset list -n 2>/dev/null | grep '^KUBE-'); do ipset destroy "$set" || true; done
	fi
	for space in /run/netns/cni-*; do
		if [ -e "$space" ]; then ip netns delete "${space##*/}"; fi
	done
}
unlink_interface() { if ip link show dev "$1" >/dev/null 2>&1; then ip link delete dev "$1"; fi; }
remove() { rm -f -- "$1"; }
put_back() {
	if [ ! -e "$originals/files$1" ] && [ ! -L "$originals/files$1" ]; then return; fi
	mkdir -p -- "${1%/*}"
	cp -a --remove-destination -- "$originals/files$1" "$1.kinstall"
	mv -fT -- "$1.kinstall" "$1"
}
mounted() { awk -v below="$1/" 'index($2, below) == 1 { print $2 }' /proc/self/mounts | sort -r; }
clear() {
	if [ ! -d "$1" ] || [ -L "$1" ]; then return; fi
	mounted "$1" | while read -r at; do
		at=$(printf '%b' "$(printf '%s\n' "$at" | sed 's/\\\([0-7][0-7][0-7]\)/\\0\1/g')")
		umount -- "$at" 2>/dev/null || umount -l -- "$at"
	done
	if [ -n "$(mounted "$1")" ]; then
		echo "$1: something is mounted below it: " $(mounted "$1") >&2
		exit 1
	fi
	find "$1" -xdev -mindepth 1 ! -path "$1/lost+found" ! -path "$1/lost+found/*" -delete
}
own() {
	set -- "$1" $2
	if [ -d "$1" ]; then chown -- "$3" "$1"; chmod -- "$2" "$1"; fi
}
parameter() { if [ -w "/proc/sys/$1" ]; then printf '%s\n' "$2" >"/proc/sys/$1"; fi; }
name_host() { hostname -- "$2"; }
remove_user() { if getent passwd "$1" >/dev/null; then userdel -- "$1"; fi; }
remove_group() { if getent group "$1" >/dev/null; then groupdel -- "$1"; fi; }
uninstall() { # also removes dependencies that no other package needs
	export DEBIAN_FRONTEND=noninteractive
	there=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' -- "$@" 2>/dev/null | sed -n 's/^installed //p')
	if [ -n "$there" ]; then apt-mark auto $there >/dev/null; fi
	apt-get -s autoremove | sed -n 's/^Remv \([^ :]*\).*/\1/p' | grep -v -x -F -f "$originals/packages" >"$originals/gone" || true
	if [ -s "$originals/gone" ]; then
		apt-get -q -y -o DPkg::Lock::Timeout=300 purge $(cat "$originals/gone") >&2 </dev/null
	fi
}
uninstall_rpms() { # like uninstall, with dnf and its cached metadata
	there=$(rpm -q --qf '%{NAME}\n' "$@" | grep -v ' ') || return 0
	dnf -q -C mark remove $there >/dev/null
	dnf -q -C repoquery --unneeded --qf '%{name}' | sort -u | grep -v -x -F -f "$originals/packages" >"$originals/gone" || true
	if [ -s "$originals/gone" ]; then
		dnf -q -y -C --setopt=clean_requirements_on_remove=False remove $(cat "$originals/gone") >&2 </dev/null
	fi
}
swap_on() {
	if grep -q '^# disabled by kinstall: ' /etc/fstab; then
		sed -i 's/^# disabled by kinstall: //' /etc/fstab
		systemctl daemon-reload
	fi
	for device in $2; do
		if ! grep -q "^$device[[:blank:]]" /proc/swaps; then swapon -- "$device" || true; fi
	done
}
as_before() {
	case $2 in enabled*) systemctl enable --quiet -- "$1" ;; esac
	case $2 in *' active') systemctl start -- "$1" ;; esac
}
`
