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
		elif [ "$effect$builtin" = "$nl" ]; then
			answer "$index" ok unlisted
		else
			answer "$index" ok absent
		fi
	done
}
