#!/bin/sh
# Installs the programs that the lab and the tests run on this computer. It
# neither starts nor enables a service.
#
#   install.sh NAME...            install what is missing; report what can't be installed
#   install.sh -missing NAME...   only print the names of the missing programs
#
# NAME is a make target, a program, or one of the lab's sets: lab, fault, vm and arm64.
# A program that stays missing is an error if KINSTALL_E2E is "required".
set -u

# The first column is a command or a file, or "-" to query dpkg. Of several
# packages, the first one that the distribution has is installed.
table='
/usr/share/keyrings/debian-archive-keyring.gpg | debian-archive-keyring | lab | lab machines
debootstrap         | debootstrap         | lab                     | lab machines
depmod              | kmod                | lab                     | lab machines
systemd-nspawn      | systemd-container   | lab                     | lab machines
nsenter             | util-linux          | lab                     | lab machines
unshare             | util-linux          | lab                     | lab machines
ip                  | iproute2            | lab unit                | lab machines, tests of network scripts
ssh                 | openssh-client      | lab unit                | tests of SSH logins, lab machines
openssl             | openssl             | lab unit                | tests of certificates
mke2fs              | e2fsprogs           | vm                      | virtual machines
qemu-system-x86_64  | qemu-system-x86     | vm                      | virtual machines
sfdisk              | fdisk               | vm                      | virtual machines
qemu-aarch64-static | qemu-user-static    | arm64                   | arm64 machines
qemu-system-aarch64 | qemu-system-arm     | arm64                   | arm64 machines
ssh-add             | openssh-client      | unit e2e                | tests of SSH logins
ssh-agent           | openssh-client      | unit e2e                | tests of SSH logins
ssh-keygen          | openssh-client      | unit e2e                | tests of SSH logins
ssh-keyscan         | openssh-client      | unit e2e                | tests of SSH logins
sshd                | openssh-server      | unit bench              | tests against OpenSSH
curl                | curl                | unit e2e                | tests of downloads
wget                | wget                | unit                    | tests of downloads
git                 | git                 | unit e2e test-fuzz      | tests that read the checkout
iptables            | iptables            | unit e2e                | TestCluster, tests of firewall rules
nft                 | nftables            | unit e2e fault          | lab faults, tests of firewall rules
ovs-vswitchd        | openvswitch-switch  | unit                    | tests of firewall rules
ufw                 | ufw                 | unit                    | tests of firewall rules
ping                | iputils-ping        | unit                    | tests of firewall rules
ss                  | iproute2            | unit                    | tests of network scripts
sysctl              | procps              | unit                    | tests of network scripts
tc                  | iproute2            | e2e                     | tests and benchmarks with a slow link
busybox             | busybox             | unit                    | tests of scripts in BusyBox
dot                 | graphviz            | unit                    | the test of the graph output
fish                | fish                | unit                    | tests of shell completion
zsh                 | zsh                 | unit                    | tests of shell completion
haproxy             | haproxy             | unit                    | TestFailover*
socat               | socat               | unit                    | TestFailover*
groff               | groff-base          | unit                    | the test of the manual page
promtool            | promtool prometheus | unit                    | the test of the alert rules
shellcheck          | shellcheck          | lint test-lab           | the check of shell scripts
chromium            | chromium            | test-lab pictures       | TestPage*, which need a browser
aha                 | aha                 | pictures                | the picture of an apply
tmux                | tmux                | pictures                | the picture of an apply
vagrant             | vagrant             | test-lab test-vm        | TestVagrantfile, TestVMVagrant
-                   | dnsmasq-base        | test-vm                 | TestVMVagrant
-                   | libvirt-daemon      | test-vm                 | TestVMVagrant
-                   | qemu-utils          | test-vm                 | TestVMVagrant
-                   | vagrant-libvirt     | test-vm                 | TestVMVagrant
docker-registry     | docker-registry     | test-access             | TestRegistryLogins
strace              | strace              | e2e fault               | lab faults, TestStateDiagnoses
gcc                 | gcc                 | cgo                     | the race detector, and tests of flannel and of the NVIDIA runtime
pkg-config          | pkg-config          | test-examples           | TestExamplesInit, which builds runc
-                   | libseccomp-dev      | test-examples           | TestExamplesInit, which builds runc
-                   | libc6-dev           | cgo                     | the race detector, and tests of flannel and of the NVIDIA runtime
micromamba          | micromamba          | test-addons test-recipes | TestAddons, TestReadyAddons, TestRecipe*
'

# sets TARGET prints the sets of the table that a make target needs.
sets() {
	case $1 in
	test-faults | test-slow) echo unit ;;
	test-race) echo cgo ;;
	test-fuzz | test-recipes) ;;
	test-lab) echo unit lab e2e ;;
	test-vm) echo lab e2e vm arm64 ;;
	test-newcomer) echo lab vm ;;
	test-networks | test-addons | test-examples | test-operations | bench) echo lab e2e cgo ;;
	test-all) echo unit lab e2e cgo test-lab test-access test-addons test-examples ;;
	test-release) echo lab e2e vm arm64 test-vm ;;
	test-*) echo lab e2e ;;
	esac
}

have() {
	case $1 in
	/*) [ -e "$1" ] ;;
	-) dpkg-query --show --showformat='${db:Status-Abbrev}' "$2" 2>/dev/null | grep -q '^.i' ;;
	*) command -v "$1" >/dev/null ;;
	esac
}

# missing prints NAME|PACKAGES|TESTS for each wanted row that is not installed.
missing() {
	echo "$table" | while IFS='|' read -r program packages users tests; do
		program=${program%% *}
		# shellcheck disable=SC2086 # a list
		set -- $packages
		for user in $program $users; do
			case " $wanted " in *" $user "*) ;; *) continue ;; esac
			if ! have "$program" "$1"; then
				if [ "$program" = - ]; then program=$1; fi
				echo "$program|$*|${tests# }"
			fi
			break
		done
	done
}

# available prints the packages to install. It ignores a name that another package
# only provides: on Ubuntu, "chromium" would install snapd and a confined browser.
available() {
	missing | while IFS='|' read -r _ packages _; do
		for package in $packages; do
			if LC_ALL=C apt-cache policy "^$package\$" 2>/dev/null | grep -q 'Candidate: [0-9]'; then
				echo "$package"
				break
			fi
		done
	done | sort -u | xargs
}

install_packages() (
	exec 9>/run/lock/kinstall-install && flock 9 || exit 1 # tests of several packages run at once
	[ -n "$(missing)" ] || exit 0
	apt-get -qq update # if one source is unreachable, the others may be enough
	packages=$(available)
	[ -n "$packages" ] || exit 0
	echo "installing on this computer, with their services disabled: $packages"

	# Debian enables a new service unless a preset disables it, and starts it unless
	# policy-rc.d forbids that. An existing policy-rc.d belongs to the administrator.
	preset=/run/systemd/system-preset/00-kinstall.preset policy=/usr/sbin/policy-rc.d
	if [ -e $policy ]; then policy=; fi
	trap 'rm -f $preset $policy; rmdir ${preset%/*} 2>/dev/null' EXIT
	trap 'exit 130' HUP INT TERM
	mkdir -p ${preset%/*} && echo 'disable *' >$preset || exit 1
	if [ -n "$policy" ]; then
		# If this script is killed, the file stays, but has no effect on other installations.
		# shellcheck disable=SC2016
		printf '#!/bin/sh\n[ -z "$KINSTALL_INSTALLING" ] || exit 101\n' >$policy && chmod 755 $policy || exit 1
	fi
	started=$(echo /etc/rc2.d/S*)
	# shellcheck disable=SC2086 # a list
	log=$(KINSTALL_INSTALLING=1 NEEDRESTART_SUSPEND=1 DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends --no-remove \
		-o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold install $packages 2>&1 </dev/null 9>&-)
	code=$?
	[ $code = 0 ] || echo "$log" | tail -n 15

	# Presets apply neither to init scripts, nor to the sockets that systemd 256
	# and later open for any installed sshd.
	for link in /etc/rc2.d/S*; do
		case "$started " in *"$link "*) ;; *) update-rc.d "${link#/etc/rc2.d/S??}" disable >/dev/null 2>&1 ;; esac
	done
	case " $packages " in *" openssh-server "*)
		update-rc.d ssh disable >/dev/null 2>&1 # a removed package remembers that it was enabled
		if [ -e /usr/lib/systemd/system-generators/systemd-ssh-generator ]; then
			systemctl mask --now sshd-unix-local.socket sshd-vsock.socket
		fi
		;;
	esac
	exit $code
)

list=false
if [ "${1-}" = -missing ]; then
	list=true
	shift
fi
wanted=$*
for name; do wanted="$wanted $(sets "$name")"; done

if $list; then
	missing | while IFS='|' read -r program _; do echo "$program"; done
	exit 0
fi

exec >&2
PATH=$PATH:/usr/sbin:/sbin
failed=false
remedy="This computer has no apt-get. Install them yourself."
if [ "$(id -u)" != 0 ]; then
	if command -v apt-get >/dev/null; then remedy="To install them, run this command with sudo."; fi
	case " $wanted " in *" lab "*)
		echo "$*: without root, the tests that boot lab machines can't run, and are skipped. Run this command with sudo."
		failed=true
		;;
	esac
	case " $wanted " in *" unit "*) echo "$*: without root, the tests that create namespaces or users can't run." ;; esac
elif command -v apt-get >/dev/null; then
	remedy="This computer's package sources don't have them. Install them yourself, in a directory of root's PATH."
	if [ -n "$(missing)" ] && ! install_packages; then
		echo "$*: apt-get failed. Fix the error above, and run this command again."
		exit 1
	fi
	# The service would create this directory, and sshd does not start without it.
	case " $wanted " in *" unit "* | *" bench "*) mkdir -p /run/sshd ;; esac
fi

left=$(missing)
if [ -n "$left" ]; then
	echo "$*: programs are missing. $remedy"
	echo "$left" | while IFS='|' read -r program packages tests; do
		printf "  %-46s can't run: %s\n" "${program##*/} (package ${packages%% *})" "$tests"
	done
	failed=true
fi
! $failed || [ "${KINSTALL_E2E-}" != required ]
