# The probe collects facts about a host. It is POSIX sh and runs in dash, busybox and
# bash. It changes nothing on the host: its commands only read, and it uses no temporary
# files and no here-documents (some shells store those in files).
#
# Generated code follows this file and sets the variables below. A list has one entry
# per line unless noted otherwise. The last generated line calls main, so a truncated
# script runs nothing.
#
#   address         the host's address in the inventory
#   state_path      the host's state file
#   digests_path    recorded digests of large files
#   files           four lines each: INDEX, WANTED-SHA256 or -, FLAGS, PATH;
#                   flags: c send content, b compare the block, t trust the
#                   recorded digest, - none
#   sysctls         INDEX PATH below /proc/sys
#   modules         INDEX NAME, with underscores
#   units, packages names
#   pods            INDEX NAMESPACE NAME NODE
#   young           a process is not considered stable until it is this many
#                   ticks old (see read_clock)
#   docker_images   INDEX REFERENCE
#   paths           INDEX SIZE ADDRESS
#   pod_views       INDEX NAMESPACE_NAME API DNS QUESTION ADDRESS..., see pod_view
#   switches        INDEX BRIDGE PATH; PATH is - if flows are not requested
#   etcd_data       INDEX DIRECTORY
#   certificates    INDEX PATH
#   keyrings        INDEX PATH
#   routes4, routes6, images   1 to query, 0 to skip
#   route_tables    a function that calls route_table for each metric
#   firewall_rules  a function that calls firewall for each rule
#   conditions      a function that calls condition for each condition
#
# Every answer is framed as "LABEL ok|failed LENGTH", LENGTH bytes, newline.

set -u -f
LC_ALL=C
TZ=UTC0
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export LC_ALL TZ PATH
unset POSIXLY_CORRECT BLOCK_SIZE BLOCKSIZE DF_BLOCK_SIZE GREP_OPTIONS SYSTEMD_COLORS SYSTEMD_PAGER
nl='
'
IFS=$nl
count=0
# The kubelet's pod log directory, and the proc file system.
pod_logs=/var/log/pods
processes=/proc
# auditd's log, and a path for each of SELinux and AppArmor that exists if it is enabled.
audit_log=/var/log/audit/audit.log
security_modules=/sys/fs/selinux/enforce$nl/sys/kernel/security/apparmor
# denials is 1 if a query asks for denials, or if a unit or static pod is unhealthy.
denials=0
# File content is compared, displayed and kept in memory, so its size is limited. The
# limits are in bytes: for one file, and for all files together.
content_limit=524288
content_left=1048576

answer() { # LABEL ok|failed TEXT
	count=$((count + 1))
	printf '%s %s %d\n%s\n' "$1" "$2" "${#3}" "$3"
}

has() { command -v "$1" >/dev/null 2>&1; }

# capture LABEL COMMAND... answers with the command's output, or with its error.
capture() {
	capture_label=$1
	shift
	if ! has "$1"; then
		answer "$capture_label" failed "$1 is not installed"
	elif capture_out=$("$@" 2>/dev/null); then
		answer "$capture_label" ok "$capture_out"
	else
		capture_status=$?
		case $capture_status in
		124 | 137) answer "$capture_label" failed "${1%%_*} does not answer" ;;
		*) answer "$capture_label" failed "${1%%_*}: exit status $capture_status: $("$@" 2>&1 >/dev/null)" ;;
		esac
	fi
}

# read_clock sets boot to the boot ID, and now to the ticks (hundredths of a second)
# since boot. Process start times use the same unit (proc(5)). It avoids /proc/uptime,
# which in a container may show the container's uptime.
read_clock() {
	boot=$(cat /proc/sys/kernel/random/boot_id 2>/dev/null)
	start_of "$(cat /proc/self/stat 2>/dev/null)"
	now=$ticks
}

# start_of STAT sets ticks to a process's start time, which is field 22 of its stat
# file. Field 2, the command name, may contain any character.
start_of() {
	IFS=' '
	set -- ${1##*) }
	IFS=$nl
	ticks=${20-0}
}

host() {
	answer host.time ok "$host_time"
	answer host.clock ok "$boot $now"
	answer host.address ok "$address"
	capture host.uname uname -n -r -m
	answer host.files ok "$(grep -H '' /etc/os-release /etc/machine-id /proc/meminfo /proc/swaps /sys/devices/system/cpu/online 2>/dev/null)"
	if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
		answer host.cgroup ok v2
	else
		answer host.cgroup ok v1
	fi
	set --
	for path in / /var/lib /var/lib/etcd /var/lib/containerd /var/lib/docker /var/tmp; do
		if [ -d "$path" ]; then set -- "$@" "$path"; fi
	done
	answer host.disk ok "$*$nl--$nl$(df -P -k "$@" 2>/dev/null)"
	capture host.listen ss -H -l -t -n -p
	capture host.listen_udp ss -H -l -u -n -p
	capture host.addresses ip addr show
	answer host.sysctls ok "$(sysctl_files)"
	answer host.swap ok "$(swap_units)"
	if [ ! -e "$state_path" ] && [ ! -L "$state_path" ]; then
		if absent "$state_path"; then
			answer host.state ok ''
		else
			answer host.state failed "$why"
		fi
	elif content=$(base64 "$state_path" 2>&1); then
		answer host.state ok "$content"
	else
		answer host.state failed "$content"
	fi
}

# sysctl_files prints the sysctl assignments that are applied at boot, as PATH:LINE. It
# also prints "PATH:" for each file, because a file without assignments can override
# another file of the same name.
sysctl_files() {
	set +f
	set -- /etc/sysctl.d/*.conf /run/sysctl.d/*.conf /usr/local/lib/sysctl.d/*.conf /usr/lib/sysctl.d/*.conf
	for path; do
		if [ -e "$path" ]; then echo "$path:"; fi
	done
	grep -H -s '^[[:blank:]]*[-a-z]' "$@"
}

# swap_units lists the swap units, including units that systemd generates from fstab and
# from partitions. It skips masked units, whose files are empty. It also lists enabled
# services that turn on swap.
swap_units() {
	set +f
	for path in /etc/systemd/system/*.swap /run/systemd/*/*.swap /usr/local/lib/systemd/system/*.swap /usr/lib/systemd/system/*.swap \
		/etc/systemd/system/*.wants/dphys-swapfile.service /etc/systemd/system/*.wants/swapspace.service \
		/etc/systemd/system/*.wants/zram-config.service /etc/systemd/system/*.wants/zramswap.service; do
		if [ -s "$path" ]; then echo "${path##*/}"; fi
	done
}

# absent PATH succeeds if PATH does not exist. If it can't confirm that, it fails and
# sets why to the reason. It lists the parent directory instead of parsing error
# messages, which differ between distributions.
listed= list=
absent() {
	why='changed while being looked at'
	if [ -e "$1" ] || [ -L "$1" ]; then return 1; fi
	above=${1%/*}
	above=${above:-/}
	if [ ! -d "$above" ]; then
		if [ -e "$above" ] || [ -L "$above" ]; then return 0; fi
		absent "$above"
		return
	fi
	if [ "$above" != "$listed" ]; then
		listed=
		if ! list=$(ls -a -- "$above" 2>&1); then
			why=$list
			return 1
		fi
		listed=$above
	fi
	case $nl$list$nl in
	*"$nl${1##*/}$nl"*)
		why=$(stat -- "$1" 2>&1 >/dev/null)
		return 1
		;;
	esac
}

# ask_files runs stat once and sha256sum once for all files, and base64 once for each
# file whose content is needed. Its lists have one column per line. This avoids
# searching in strings, which is slow in shells.
ask_files() {
	if [ -z "$files" ]; then return; fi
	trusted=no
	set --
	column=index
	for word in $files; do
		case $column in
		index) column=want ;;
		want) column=flags ;;
		flags)
			column=path
			case $word in *t*) trusted=yes ;; esac
			;;
		path)
			column=index
			set -- "$@" "$word"
			;;
		esac
	done
	if [ "$trusted" = yes ]; then read_digests; fi
	# shellcheck disable=SC2046 # one argument for each line
	set -- $(stat -c "%f$nl%u %U %g %G %y %z$nl%i %s %y %z$nl%s$nl%n" "$@" 2>/dev/null)

	# Match the queries with the output of stat, which has the same order, and collect
	# the files to hash.
	found=
	hash=
	column=index
	for word in $files; do
		case $column in
		index)
			index=$word column=want
			continue
			;;
		want)
			want=$word column=flags
			continue
			;;
		flags)
			flags=$word column=path
			continue
			;;
		esac
		path=$word column=index
		if [ $# -lt 5 ] || [ "$5" != "$path" ]; then
			if absent "$path"; then
				answer "$index" ok absent
			else
				answer "$index" failed "$why"
			fi
			continue
		fi
		digest=-
		case $1 in
		8???)
			digest='hash'
			case $flags in *t*) recall_digest "$3|$path" "${3%% *}" ;; esac
			if [ "$digest" = hash ]; then hash=$hash$path$nl; fi
			;;
		esac
		found=$found$index$nl$want$nl$flags$nl$digest$nl$4$nl$1' '$2$nl$path$nl
		shift 5
	done

	# sha256sum prints digests in the order of its arguments. If it fails for any file,
	# the loop below hashes each file separately.
	set --
	if [ -n "$hash" ]; then
		sums=$(sha256sum $hash 2>/dev/null) && set -- $sums
	fi
	column=index
	for word in $found; do
		case $column in
		index)
			index=$word column=want
			continue
			;;
		want)
			want=$word column=flags
			continue
			;;
		flags)
			flags=$word column=digest
			continue
			;;
		digest)
			digest=$word column=size
			continue
			;;
		size)
			size=$word column=owner
			continue
			;;
		owner)
			owner=$word column=path
			continue
			;;
		esac
		path=$word column=index
		if [ "$digest" = hash ]; then
			if [ $# -gt 0 ]; then
				digest=$1
				shift
			elif ! digest=$(sha256sum "$path" 2>&1); then
				answer "$index" failed "$digest"
				continue
			fi
			digest=${digest%% *}
			digest=${digest#\\} # sha256sum adds this prefix if the name contains a backslash
		fi
		case $owner in
		8*)
			case $flags in
			*c*)
				if [ "$digest" != "$want" ]; then
					case $flags in
					*b*)
						if [ "$(block_digest "$path")" = "$want" ]; then
							answer "$index" ok "block $digest $size $owner"
							continue
						fi
						;;
					esac
					if [ "$size" -gt "$content_limit" ] || [ "$size" -gt "$content_left" ]; then
						case $flags:$want in
						*b*:* | *:-) answer "$index" failed "$path: $size bytes are more than can be compared" ;;
						*) answer "$index" ok "large $digest $size $owner" ;;
						esac
						continue
					fi
					content_left=$((content_left - size))
					if content=$(base64 "$path" 2>&1); then
						answer "$index" ok "content $digest $size $owner$nl$content"
					else
						answer "$index" failed "$content"
					fi
					continue
				fi
				;;
			esac
			;;
		a*)
			if target=$(readlink "$path" 2>&1); then
				answer "$index" ok "target $digest $size $owner$nl$target"
			else
				answer "$index" failed "$path: the link can't be read: $target"
			fi
			continue
			;;
		esac
		answer "$index" ok "plain $digest $size $owner"
	done
}

# block_digest PATH hashes the lines that kinstall manages in a file: its blocks,
# including their markers, and any stray END marker. A file without a final newline must
# get a different digest. Some versions of sed add the missing newline, so the function
# checks the last byte itself.
block_digest() {
	block=$(
		{
			sed -n -e '/^# BEGIN kinstall /,/^# END kinstall /{p' -e d -e '}' -e '/^# END kinstall /p' "$1" 2>/dev/null
			if [ -n "$(tail -c 1 "$1" 2>/dev/null | tr -d '\000')" ]; then echo more; fi
		} | sha256sum
	)
	printf '%s\n' "${block%% *}"
}

# read_digests stores each recorded digest line in a variable that is named after the
# file's inode. If files on two file systems have the same inode number, one record is
# lost and that file is hashed again.
read_digests() {
	if [ ! -f "$digests_path" ]; then return; fi
	for word in $(cat "$digests_path" 2>/dev/null); do
		inode=${word#* }
		inode=${inode%% *}
		case $inode in
		'' | *[!0-9]*) continue ;;
		esac
		eval "recorded_$inode=\$word"
	done
}

# recall_digest IDENTITY|PATH INODE sets digest to the recorded digest if the file has
# not changed since it was recorded.
recall_digest() {
	eval "record=\${recorded_$2-}"
	known=${record%% *}
	if [ "$record" != "$known $1" ] || [ "${#known}" -ne 64 ]; then return; fi
	case $known in
	*[!0-9a-f]*) ;;
	*) digest=$known ;;
	esac
}

# ask_sysctls reads all parameters with one grep. The shell's read builtin does not work
# here: it reads one byte at a time, and the kernel reports the end of a sysctl file
# after the first read.
ask_sysctls() {
	if [ -z "$sysctls" ]; then return; fi
	set --
	for line in $sysctls; do
		path=/proc/sys/${line#* }
		if [ -e "$path" ]; then set -- "$@" "$path"; fi
	done
	values=
	complete=no
	if [ $# -gt 0 ] && values=$(grep -H '' "$@" 2>/dev/null); then complete=yes; fi
	for line in $sysctls; do
		index=${line%% *} path=/proc/sys/${line#* }
		if [ ! -e "$path" ]; then
			answer "$index" ok absent
			continue
		fi
		if [ "$complete" = yes ]; then
			case $nl$values in
			*"$nl$path:"*)
				value=
				for sysctl_line in $values; do
					case $sysctl_line in
					"$path:"*) value=$value${value:+$nl}${sysctl_line#"$path:"} ;;
					esac
				done
				answer "$index" ok "value$nl$value"
				continue
				;;
			esac
		fi
		if value=$(cat "$path" 2>&1); then
			answer "$index" ok "value$nl$value"
		else
			answer "$index" failed "$value"
		fi
	done
}

# ask_modules reports a module as present if it is loaded or built in, or if the feature
# that it provides is available. In a container, only the feature is visible.
ask_modules() {
	if [ -z "$modules" ]; then return; fi
	loaded= builtin= filesystems= looked=no
	for line in $modules; do
		index=${line%% *} name=${line#* }
		if [ -d "/sys/module/$name" ]; then
			answer "$index" ok loaded
			continue
		fi
		if [ "$looked" = no ]; then
			looked=yes
			loaded=$nl$(cat /proc/modules 2>/dev/null)
			builtin=$(cat "/lib/modules/$(uname -r)/modules.builtin" 2>/dev/null | tr - _)$nl
			filesystems=$(cat /proc/filesystems 2>/dev/null)$nl
		fi
		effect=
		case $name in # if a module's known file is missing, the module is not active
		br_netfilter) effect=/proc/sys/net/bridge/bridge-nf-call-iptables ;;
		nf_conntrack) effect=/proc/sys/net/netfilter/nf_conntrack_max ;;
		ip_vs) effect=/proc/net/ip_vs ;;
		tun) effect=/dev/net/tun ;;
		esac
		case $loaded in *"$nl$name "*) answer "$index" ok loaded && continue ;; esac
		case $builtin in *"/$name.ko$nl"*) answer "$index" ok 'built in' && continue ;; esac
		case $filesystems in *"	$name$nl"*) answer "$index" ok 'in effect' && continue ;; esac
		if [ -n "$effect" ] && [ -e "$effect" ]; then
			answer "$index" ok 'in effect'
		elif grep -q -s -E "/$(printf %s "$name" | sed 's/_/[_-]/g')[.]ko([.][a-z0-9]+)?:" "/lib/modules/$(uname -r)/modules.dep"; then
			answer "$index" ok loadable
		elif [ -z "$effect$builtin" ]; then
			answer "$index" ok unlisted
		else
			answer "$index" ok absent
		fi
	done
}

# systemctl_show has a timeout because systemd can hang.
systemctl_show() { timeout -k 5 20 systemctl show --no-pager "$@"; }

ask_units() {
	if [ -z "$units" ]; then return; fi
	if ! has systemctl; then
		answer units ok absent
		return
	fi
	capture_out=
	capture units systemctl_show -p LoadState -p ActiveState -p SubState -p UnitFileState \
		-p NeedDaemonReload -p MainPID -p ExecMainStartTimestampMonotonic \
		-p NRestarts -p Result -p ExecMainCode -p ExecMainStatus -p ExecMainPID \
		-p InvocationID -p StateChangeTimestampMonotonic -- $units
	unit_logs "$capture_out"
}

# crash_line matches the reason for a crash, which may be followed by a long stack
# trace. See fact.CrashLine.
crash_line='^\(panic: \|fatal error: \|{"level":"\(fatal\|panic\)"\)'

# unit_logs SHOWN answers with the end of the log of each unit that has failed, is
# starting or stopping, or was recently restarted. It reads no logs of other units.
# SHOWN is the output of systemctl_show.
unit_logs() {
	rest=$1$nl$nl
	number=-1
	for unit in $units; do
		number=$((number + 1))
		block=$nl${rest%%"$nl$nl"*}$nl
		rest=${rest#*"$nl$nl"}
		property ActiveState
		# Usually only the log of the last invocation is relevant. Earlier invocations
		# matter only if the unit is already running again.
		state_now=$value
		case $value in
		failed | activating | deactivating) ;;
		active | reloading)
			property NRestarts
			case $value in '' | 0 | 1 | *[!0-9]*) continue ;; esac
			property ExecMainStartTimestampMonotonic
			case $value in '' | *[!0-9]*) continue ;; esac
			if [ $((now - value / 10000)) -gt "$young" ]; then continue; fi
			;;
		*) continue ;;
		esac
		property SubState
		case $state_now/$value in
		failed/* | */auto-restart*)
			property ExecMainPID
			pid=$value
			property InvocationID
			journal "$unit" 40 '' "$value" "$pid"
			log_end=$out
			journal "$unit" 2000 "$crash_line" "$value" "$pid"
			;;
		# The unit has started again, so include the end of the previous invocation.
		# systemd logs about five lines of its own for each restart, and etcd twenty.
		*)
			journal "$unit" 60
			log_end=$out
			journal "$unit" 100 "$crash_line"
			;;
		esac
		answer "log.$number" ok "$log_end$out"
		denials=1
	done
}

# property NAME sets value to the named property in $block.
property() {
	value=
	case $block in
	*"$nl$1="*)
		value=${block#*"$nl$1="}
		value=${value%%"$nl"*}
		;;
	esac
}

# journal UNIT LINES [PATTERN [INVOCATION PID]] sets out to the end of a unit's log.
# INVOCATION selects one run of the unit, and PATTERN filters the lines. After a
# timeout, out has the lines received so far, and later calls skip the journal.
journal_answers=yes
journal() {
	out=
	if [ "$journal_answers" = no ] || ! has journalctl; then return; fi
	case ${4-} in
	'' | *[!0-9a-f]*) set -- "$2" "${3-}" -u "$1" ;;
	# Match messages from the unit's processes, and from systemd about the unit. If a
	# process exited before journald read its message, the message has no invocation ID.
	# Match it by PID and boot ID, because PIDs are reused after a reboot.
	*)
		set -- "$2" "${3-}" "_SYSTEMD_INVOCATION_ID=$4" + "INVOCATION_ID=$4" + \
			"_SYSTEMD_UNIT=$1" "_PID=$5" "_BOOT_ID=$(echo "$boot" | tr -d -)"
		;;
	esac
	journal_lines=$1 journal_pattern=$2
	shift 2
	out=$(
		{
			timeout $((5 * ${timeout_factor:-1})) journalctl --no-pager -q -o cat -n "$journal_lines" "$@" 2>/dev/null
			echo "status $?"
		} | tr -d '\000' | grep -e "$journal_pattern" -e '^status [0-9]*$' | tail -c 16384
	)
	case $out in *'status 124') journal_answers=no ;; esac
	out=${out%status *}
}

# ask_pods inspects static pods without the API server or the container runtime, because
# either may be broken. The kubelet stores container logs in
# NAMESPACE_NAME-NODE_UID/CONTAINER/RESTARTS.log. A static pod's UID is a digest of its
# manifest, without dashes. A pod's processes are found by their cgroup, whose name
# contains the UID.
#
# The answer is "pod UID RESTARTS PID TICKS", with - for a missing value. If the pod is
# not running, the end of its log follows. If it restarted recently, the first line and
# the end of the previous container's log follow.
ask_pods() {
	if [ -z "$pods" ]; then return; fi
	uids=
	for line in $pods; do
		pod_files "$line"
		for path in $files_found; do
			pod_uid "$path"
			case "|$uids|" in *"|$uid|"*) ;; *) uids=$uids${uids:+|}$uid ;; esac
		done
	done
	members= stats=
	if [ -n "$uids" ]; then
		members=$(cd "$processes" && set +f && grep -s -o -H -E "pod($uids)" [0-9]*/cgroup)
		set --
		for line in $members; do set -- "$@" "$processes/${line%%/*}/stat"; done
		if [ $# -gt 0 ]; then stats=$(cat "$@" 2>/dev/null); fi
	fi
	for line in $pods; do
		pod_files "$line"
		pod_answer "$line"
	done
}

# pod_files INDEX NAMESPACE NAME NODE sets files_found to a static pod's log directories
# and log files, newest first.
pod_files() {
	IFS=' '
	set -- $1
	IFS=$nl
	files_found=$(
		set +f
		ls -1dt "$pod_logs/$2_$3-$4_"???????????????????????????????? "$pod_logs/$2_$3-$4_"????????????????????????????????/*/*.log 2>/dev/null
	)
}

# pod_uid PATH sets uid.
pod_uid() {
	uid=${1#"$pod_logs/"}
	uid=${uid%%/*}
	uid=${uid##*_}
}

pod_answer() {
	index=${1%% *}
	# Choose the newest pod that has a process, or the newest pod if none has one.
	newest= pod= pid=- started=-
	for path in $files_found; do
		pod_uid "$path"
		if [ "$uid" = "$newest" ]; then continue; fi
		if [ -z "$newest" ]; then newest=$uid; fi
		pod_process "$uid"
		if [ "$pid" != - ]; then
			pod=$uid
			break
		fi
	done
	if [ -z "$newest" ]; then
		pod_words "$1"
		answer "$index" ok "pod - - - -$nl$nl$out"
		return
	fi
	pod=${pod:-$newest}
	log= attempt=-
	for path in $files_found; do
		case $path in
		*"_$pod/"*.log)
			log=$path
			attempt=${path##*/}
			attempt=${attempt%.log}
			break
			;;
		esac
	done
	case $attempt in '' | *[!0-9]*) attempt=- ;; esac
	out= first=
	if [ "$pid" = - ]; then
		if [ -n "$log" ] && [ ! -s "$log" ]; then log_before; fi # the current log is still empty
		if [ -n "$log" ]; then
			log_end "$log"
		else
			pod_words "$1"
		fi
	elif [ "$attempt" != - ] && [ "$attempt" -gt 0 ] && [ $((now - started)) -le "$young" ]; then
		# The previous container's log shows why the pod restarted.
		if log_before; then log_first "$log"; fi
		log_end "$log"
	fi
	answer "$index" ok "pod $pod $attempt $pid $started$nl$first$nl$out"
}

# pod_process UID sets pid and started from the pod's oldest process, which is the
# container's main process. It ignores the sandbox's pause process, the runtime's helper
# processes, and zombies.
pod_process() {
	for stat in $stats; do
		case $stat in *'(pause) '* | *'(runc'* | *'(conmon) '* | *') Z '*) continue ;; esac
		case "$nl$members$nl" in *"$nl${stat%% *}/cgroup:pod$1$nl"*) ;; *) continue ;; esac
		start_of "$stat"
		if [ "$pid" = - ] || [ "$ticks" -lt "$started" ]; then pid=${stat%% *} started=$ticks; fi
	done
}

# log_before sets log to the previous container's log. It fails if there is none.
log_before() {
	case $attempt in - | 0) return 1 ;; esac
	if [ ! -e "${log%/*}/$((attempt - 1)).log" ]; then return 1; fi
	log=${log%/*}/$((attempt - 1)).log
}

# log_first FILE sets first to the log's first line, which shows the start time.
log_first() { first=$(head -c 4096 "$1" 2>/dev/null | head -n 1 | tr -d '\000'); }

log_end() { denials=1 out=$(tail -c 16384 "$1" 2>/dev/null | tail -n 15 | tr -d '\000'); }

# pod_words INDEX NAMESPACE NAME NODE sets out to the kubelet's log lines about a pod.
# They explain why a pod has no log, such as an invalid manifest or a missing image.
pod_words() {
	out=
	if [ ! -d "$pod_logs" ]; then return; fi # the kubelet has never run here
	name=${1#* * }
	name=${name%% *}
	journal kubelet.service 300 "$name"
}

# ask_denials answers with the latest denials of SELinux and AppArmor. Without auditd,
# they are in the journal, as audit records or as kernel messages.
ask_denials() {
	if [ "$denials" = 0 ]; then return; fi
	for path in $security_modules; do
		if [ ! -e "$path" ]; then continue; fi
		answer denials ok "$(
			tail -c 2097152 "$audit_log" 2>/dev/null | denied
			echo
			if [ "$journal_answers" = yes ] && has journalctl; then
				timeout 5 journalctl --no-pager -q -b -o short-unix -n 2000 _TRANSPORT=audit _TRANSPORT=kernel 2>/dev/null | denied
			fi
		)"
		return
	done
}

denied() { tr -d '\000' | grep -e 'avc: *denied' -e 'apparmor="DENIED"' | tail -c 262144; }

# route_table INDEX METRIC WANTED ROUTE... hashes the host's routes with that metric
# together with the given routes. If the digest is not WANTED, it answers with the
# host's routes. A host without IPv6 is treated as having no IPv6 routes.
route_table() {
	index=$1 metric=$2 want=$3
	shift 3
	if ! four=$(ip -o -4 route show table main metric "$metric" 2>&1); then
		answer "$index" failed "ip route: $four"
		return
	fi
	six=$(ip -o -6 route show table main metric "$metric" 2>/dev/null) || six=
	sum=$(
		{
			printf '%s\n' "$four" "$six" | sed -n 's/^\([^ ]*\) via \([^ ]*\).*/\1 via \2/p'
			for line; do printf '%s\n' "$line"; done
		} | sort | sha256sum
	)
	if [ "${sum%% *}" = "$want" ]; then
		answer "$index" ok wanted
	else
		answer "$index" ok "found$nl$four${four:+$nl}--$nl$six"
	fi
}

# firewall INDEX PROGRAM TABLE CHAIN RULE...
firewall() {
	index=$1 program=$2 table=$3 chain=$4
	shift 4
	if ! has "$program"; then
		answer "$index" ok absent
		return
	fi
	message=$("$program" -w 5 -t "$table" -C "$chain" "$@" 2>&1)
	status=$?
	case $status in
	0) answer "$index" ok present ;;
	1) answer "$index" ok absent ;;
	*)
		# A rule is absent if a chain, set or target that it uses does not exist.
		case $status$message in
		2*[Cc]hain*'does not exist'* | 2*'No such file or directory'* | 2*'No chain/target/match by that name'*)
			answer "$index" ok absent ;;
		*) answer "$index" failed "exit status $status: $message" ;;
		esac
		;;
	esac
}

# ask_switches reports a bridge as absent if Open vSwitch can't describe it now.
ask_switches() {
	for line in $switches; do
		index=${line%% *} path=${line##* }
		bridge=${line#* }
		bridge=${bridge%% *}
		if ! has ovs-vsctl || ! out=$(timeout $((10 * ${timeout_factor:-1})) ovs-vsctl -t $((5 * ${timeout_factor:-1})) get bridge "$bridge" datapath_type fail_mode 2>/dev/null) ||
			! ports=$(timeout $((10 * ${timeout_factor:-1})) ovs-vsctl -t $((5 * ${timeout_factor:-1})) list-ports "$bridge" 2>/dev/null) ||
			! ports=$(timeout $((10 * ${timeout_factor:-1})) ovs-vsctl -t $((5 * ${timeout_factor:-1})) -f json --columns=name,type,options,error list interface $ports 2>/dev/null); then
			answer "$index" ok absent
			continue
		fi
		flows=
		if [ "$path" != - ] && [ -e "$path" ]; then
			flows=$(timeout $((10 * ${timeout_factor:-1})) ovs-ofctl -t $((5 * ${timeout_factor:-1})) -O OpenFlow14 --names diff-flows "$bridge" "$path" 2>&1)
			status=$?
			case $status in
			0 | 2) ;;
			*) flows="unreadable: exit status $status: $flows" ;;
			esac
		fi
		answer "$index" ok "switch$nl$out$nl$ports$nl$flows"
	done
}

# ask_images answers "unobservable" if containerd is missing or times out. That is
# different from a containerd that has no images.
ask_images() {
	if [ "$images" = 0 ]; then return; fi
	if [ -S /run/containerd/containerd.sock ] && has ctr &&
		out=$(timeout $((5 * ${timeout_factor:-1})) ctr -n k8s.io images ls 2>/dev/null); then
		answer images ok "observable$nl$out"
	else
		answer images ok unobservable
	fi
}

# ask_docker_images queries each image separately, so that Docker resolves the name.
ask_docker_images() {
	observable=yes
	for line in $docker_images; do
		index=${line%% *} reference=${line#* } out=
		if [ "$observable" = no ]; then
			answer "$index" ok unobservable
		elif has docker && out=$(timeout $((10 * ${timeout_factor:-1})) docker image inspect --format '{{.Id}}' -- "$reference" 2>&1); then
			answer "$index" ok "$out"
		else
			case $out in
			*'No such image'*) answer "$index" ok absent ;;
			*)
				observable=no
				answer "$index" ok unobservable
				;;
			esac
		fi
	done
}

# ask_etcd_data sends the start of the newest write-ahead log segment. The answer is
# empty if there is no segment. An unreadable directory is an error.
ask_etcd_data() {
	for line in $etcd_data; do
		index=${line%% *} path=${line#* }
		if ! parts=$(ls -1r -- "$path" 2>&1); then
			if absent "$path"; then
				answer "$index" ok ''
			else
				answer "$index" failed "$why"
			fi
			continue
		fi
		found='' head=
		for part in $parts; do
			case $part in *.wal) ;; *) continue ;; esac
			found=$part
			if head=$(head -c 512 "$path/$part" 2>/dev/null | base64) && [ -n "$head" ]; then break; fi
		done
		if [ -n "$found" ] && [ -z "$head" ] && [ ! -s "$path/$found" ]; then
			answer "$index" ok AA== # one zero byte, so that an empty segment is reported as corrupt
		elif [ -n "$found" ] && [ -z "$head" ]; then
			answer "$index" failed "$path/$found can't be read"
		else
			answer "$index" ok "$head"
		fi
	done
}

# ask_certificates sends the certificates from files that may also contain private keys.
# It never prints a key, even if a certificate's END line is missing.
ask_certificates() {
	for line in $certificates; do
		ask_certificate "${line%% *}" "${line#* }"
	done
}

# ask_certificate INDEX PATH [again]
ask_certificate() {
	form='file'
	if [ -L "$2" ]; then form='link'; fi
	if [ ! -e "$2" ]; then
		if absent "$2"; then
			answer "$1" ok absent
		elif [ "$form" = link ]; then
			answer "$1" ok dangling
		elif [ $# -lt 3 ] && [ -e "$2" ]; then
			ask_certificate "$1" "$2" again # the kubelet has just created the file
		else
			answer "$1" failed "$why"
		fi
	elif out=$(sed -n '/-----BEGIN CERTIFICATE-----/,/-----END CERTIFICATE-----/{/PRIVATE KEY/q
p
}' "$2" 2>&1 | head -c 65536); then
		answer "$1" ok "$form$nl$out"
	else
		answer "$1" failed "$out"
	fi
}

# ask_keyrings sends only the first "# keys:" comment of each key file. That line
# describes the keys without revealing them.
ask_keyrings() {
	for line in $keyrings; do
		index=${line%% *} path=${line#* }
		if [ ! -e "$path" ]; then
			if absent "$path"; then
				answer "$index" ok absent
			else
				answer "$index" failed "$why"
			fi
		elif out=$(sed -n '/^# keys: /{p
q
}' "$path" 2>&1 | head -c 65536); then
			answer "$index" ok "value$nl$out"
		else
			answer "$index" failed "$out"
		fi
	done
}

# condition INDEX SCRIPT ARG... answers with a script's output. The script runs in a
# subshell with the default globbing and IFS, and may call exit.
condition() {
	index=$1 script=$2
	shift 2
	answer "$index" ok "$(
		set +f
		unset IFS
		eval "$script" 2>/dev/null
	)"
}

# installed reports whether the host has a kinstall state file.
installed() { [ -e "$state_path" ]; }

# ask_wire runs all network checks in parallel, so it takes as long as the slowest
# check. Each result is one line: "path INDEX RESULT", "neighbor INDEX MAC" (or "-"),
# "duplicate MAC" or "view INDEX WHAT RESULT".
ask_wire() {
	answer wire ok "$(
		for line in $neighbors; do
			neighbor "${line%% *}" "${line#* }" &
		done
		for line in $paths; do
			rest=${line#* }
			path "${line%% *}" "${rest%% *}" "${rest#* }" &
		done
		for line in $pod_views; do
			IFS=' '
			set -- $line
			IFS=$nl
			pod_view "$@" &
		done
		duplicate &
		wait
	)"
}

# whole_ping ADDRESS SIZE COUNT sends packets that must not be fragmented. SIZE is the
# size of the IP packet. A ping that does not support -M fails for every size.
whole_ping() {
	case $1 in
	*:*) headers=48 ;;
	*) headers=28 ;;
	esac
	ping -n -q -M 'do' -c "$3" -i 0.2 -W 1 -s $(($2 - headers)) "$1" >/dev/null 2>&1
}

# path INDEX SIZE ADDRESS checks the path MTU. It retries a large packet, because one
# packet can be lost by chance.
path() {
	if ! has ping; then
		echo "path $1 unknown"
	elif whole_ping "$3" "$2" 1; then
		echo "path $1 fits"
	elif ! whole_ping "$3" 576 1; then
		echo "path $1 silent"
	elif whole_ping "$3" "$2" 3; then
		echo "path $1 fits"
	else
		largest=0
		for size in $(
			for tried in 8950 1500 1492 1480 1460 1450 1440 1420 1400 1380 1350 1300 1280; do
				if [ "$tried" -lt "$2" ]; then whole_ping "$3" "$tried" 1 && echo "$tried" & fi
			done
			wait
		); do
			if [ "$size" -gt "$largest" ]; then largest=$size; fi
		done
		echo "path $1 small $largest"
	fi
}

# neighbor INDEX ADDRESS finds the MAC address of the machine that has ADDRESS on the
# local link. The ping makes the kernel resolve the address, which works even if the
# machine blocks ping. Stale entries in the neighbor cache are ignored.
neighbor() {
	mac=-
	if has ping && [ -z "$(ip -o addr show to "$2" 2>/dev/null)" ]; then
		ping -n -q -c 1 -W 1 "$2" >/dev/null 2>&1
		found=$(ip -o neigh show to "$2" nud reachable 2>/dev/null)
		case $found in
		*" lladdr "*)
			mac=${found#*" lladdr "}
			mac=${mac%% *}
			;;
		esac
	fi
	echo "neighbor $1 $mac"
}

# pod_view INDEX NAMESPACE_NAME API DNS QUESTION ADDRESS... checks connectivity from the
# newest pod of a DaemonSet. It connects to the API server's service address, to the
# cluster DNS (- if there is none), and to the given pod addresses. It also connects to
# the address that follows the pod's own in the sorted DNS response, so the checks of
# all pods form a ring. QUESTION is a DNS query in printf format. A host without such a
# pod, or without bash, nsenter or timeout, reports no results.
pod_view() {
	view=$1 api=$3 dns=$4 question=$5
	echo "view $view"
	if ! has bash || ! has nsenter || ! has timeout; then return; fi
	newest=$(
		set +f
		ls -1dt "$pod_logs/$2"-?????_* 2>/dev/null | head -n 1
	)
	if [ -z "$newest" ]; then return; fi
	pod_uid "$newest"
	own=$(readlink /proc/self/ns/net)
	pid=
	for path in $(cd "$processes" && set +f && grep -s -l "pod$(echo "$uid" | tr - .)" [0-9]*/cgroup); do
		namespace=$(readlink "$processes/${path%%/*}/ns/net") || continue
		if [ "$namespace" != "$own" ]; then
			pid=${path%%/*}
			break
		fi
	done
	if [ -z "$pid" ]; then return; fi
	shift 5
	connected "$api" 443 api &
	(
		pid=$$ # the host itself
		connected "$api" 443 host
	) &
	for peer; do connected "$peer" 9 "$peer" & done
	if [ "$dns" != - ]; then
		reply=$(from_pod "$dns" 53 "$question")
		verdict $? "$reply" dns
		# Extract the addresses from the records of type A and class IN.
		first= next= passed=no
		own=$nl$(sed -n 's/.*|-- //p' "$processes/$pid/net/fib_trie" 2>/dev/null)$nl
		for peer in $(echo "$reply" | tr -s ' \n' '  ' | grep -o ' 0 1 0 1\( [0-9]*\)\{4\} 0 4\( [0-9]*\)\{4\}' | sed 's/.* 0 4 //; s/ /./g' | sort -u); do
			case $own in
			*"$nl$peer$nl"*) passed=yes ;;
			*)
				first=${first:-$peer}
				if [ "$passed" = yes ]; then next=${next:-$peer}; fi
				;;
			esac
		done
		if [ -n "$first" ]; then connected "${next:-$first}" 9 "${next:-$first}"; fi
	fi
	wait
}

# connected ADDRESS PORT WHAT prints the result of a connection from the pod.
connected() {
	reply=$(from_pod "$1" "$2")
	verdict $? "$reply" "$3"
}

# from_pod ADDRESS PORT [QUESTION] connects from the pod's network namespace. If
# QUESTION is given, it prints the response as decimal byte values.
from_pod() {
	timeout -k 1 10 nsenter -t "$pid" -n bash -c '
		exec 3<>"/dev/tcp/$0/$1" || exit 1
		if [ $# -lt 2 ]; then exit 0; fi
		printf "$2" >&3
		set -- $(dd bs=1 count=2 <&3 2>/dev/null | od -A n -v -t u1)
		if [ $# -ne 2 ]; then exit 1; fi
		head -c $(($1 * 256 + $2)) <&3 | od -A n -v -t u1
	' "$@" 2>&1
}

# verdict STATUS REPLY WHAT classifies a connection attempt. A refused connection proves
# that packets pass in both directions. An "unreachable" or "no route" error is treated
# like a timeout, although it arrives as fast as a refusal.
verdict() {
	case $1$2 in
	0*) echo "view $view $3 answers" ;;
	*refused*) echo "view $view $3 refuses" ;;
	124* | 137* | *nreachable* | *'o route to host'*) echo "view $view $3 silent" ;;
	esac
}

# duplicate checks whether another machine has this host's address (RFC 5227). It runs
# only before the first installation. Only the arping of iputils and of BusyBox prints
# the expected line. Replies from proxy ARP routers and from the host's own interfaces
# are ignored.
duplicate() {
	if [ -e "$state_path" ] || ! has arping; then return; fi
	case $address in *:*) return ;; esac
	device=$(ip -o -4 addr show to "$address" 2>/dev/null)
	device=${device#*: }
	device=${device%% *}
	if [ -z "$device" ]; then return; fi
	reply=$(arping -D -I "$device" -c 1 -w 1 "$address" 2>/dev/null)
	case $reply in
	*"reply from $address ["*)
		mac=${reply#*"reply from $address ["}
		mac=$(echo "${mac%%]*}" | tr A-F a-f)
		case $(
			ip -o -4 neigh show dev "$device" 2>/dev/null
			ip -o link 2>/dev/null
		) in
		*"$mac"*) ;;
		*) echo "duplicate $mac" ;;
		esac
		;;
	esac
}

main() {
	host_time=$(date '+%s %N')
	read_clock
	printf 'BEGIN kinstall probe 1\n'
	host
	ask_files
	ask_sysctls
	ask_modules
	ask_units
	ask_pods
	ask_denials
	if [ -n "$packages" ]; then ask_packages; fi
	# Before the first installation, existing routes may conflict with the cluster's.
	if [ "$routes4" = 1 ] || [ ! -e "$state_path" ]; then
		capture routes4 ip -o -4 route show table main
	else
		answer routes4 ok ''
	fi
	if [ "$routes6" = 1 ]; then capture routes6 ip -o -6 route show table main; fi
	route_tables
	firewall_rules
	ask_switches
	ask_images
	ask_docker_images
	ask_etcd_data
	ask_certificates
	ask_keyrings
	conditions
	ask_wire
	printf 'END %d\n' "$count"
}
