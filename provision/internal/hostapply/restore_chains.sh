for program in iptables ip6tables; do
	rules=$rules4
	if [ "$program" = ip6tables ]; then rules=$rules6; fi
	printf '%s\n' "$rules" | grep -E "^-A $own" >/dev/null || continue
	if "$program-save" | grep -E "^-A $own" >/dev/null; then continue; fi
	case $rules in *:KUBE-ROUTER-*) case $("$program" -V) in *' v1.8.'[0-7]' (nf_tables)') continue ;; esac ;; esac
	printf '%s\n' "$rules" | awk -v own="$own" '
		/^[*]/ { table = $0 }
		/^([*]|COMMIT$)/ || $0 ~ "^(:|-A )" own { print; next }
		$0 ~ "^-A (PREROUTING|INPUT|FORWARD|OUTPUT|POSTROUTING) (.* )?-[jg] " own "[^ \"]*$" {
			print "-I " $2 " " (++position[table $2]) substr($0, length($2) + 4)
		}' | "$program-restore" -w --noflush
done
