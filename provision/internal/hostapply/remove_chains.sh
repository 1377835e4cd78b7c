transaction() { { echo "*$table"; cat; echo COMMIT; } | "$program-restore" -w --noflush; }
remove_chains() {
	# kube-router's image may use the nft backend, although the host uses the legacy one.
	for program in iptables ip6tables iptables-nft ip6tables-nft; do
		case $program:$(iptables -V 2>/dev/null) in *legacy*) ;; *-nft:*) continue ;; esac
		saved=$("$program-save" 2>/dev/null) || saved=${saved:+"$saved$nl# The rest is incompatible"}
		for table in $(printf '%s\n' "$saved" | sed -n 's/^\*//p'); do
			section=$(printf '%s\n' "$saved" | sed -n "/^\*$table\$/,/^COMMIT/p")
			chains=$(printf '%s\n' "$section" | sed -n -E "s/^:(($1)-[^ ]*) .*/\1/p")
			[ -n "$chains" ] || continue
			printf '%s\n' "$chains" | sed 's/.*/:& - [0:0]/' | transaction
			printf '%s\n' "$section" | sed -n -E -e "/^-A ($1)-/d" -e "s/^-A (.* -[jg] ($1)-[^ \"]*)\$/-D \1/p" |
				while IFS= read -r jump; do printf '%s\n' "$jump" | transaction 2>/dev/null || true; done
			printf '%s\n' "$chains" | sed 's/^/-X /' | transaction 2>/dev/null ||
				for chain in $chains; do echo "-X $chain" | transaction 2>/dev/null || true; done
		done
		printf '%s\n' "$saved" | grep '^# .* is incompatible' >/dev/null || continue
		# An unreadable table is harmless if nft shows that it has none of the chains.
		if listed=$(nft list chains "${program%tables*}" 2>/dev/null); then
			printf '%s\n' "$listed" | grep -E "chain ($1)-" >/dev/null || continue
		fi
		echo "$program-save can't read all rules, so the cluster's rules may remain: reboot the host, and run the command again" >&2
		exit 1
	done
}
