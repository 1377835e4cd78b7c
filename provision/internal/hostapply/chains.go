package hostapply

// ClusterChains matches the name prefixes of the iptables chains that kube-proxy, the kubelet,
// kube-router, flannel and the CNI plugins create.
const ClusterChains = "KUBE|CNI|FLANNEL"

// RemoveChainsFunction defines the shell function remove_chains. That function deletes the iptables
// chains whose name prefix matches a regular expression, and the rules that jump to these chains.
//
// The output of iptables-save is unreliable: it omits the matches, and sometimes the rules, that it
// can't decode. For example, version 1.8.7 prints the rules of a newer version without their ports.
// The function therefore never writes a saved rule back, and does not rely on rule numbers. It
// deletes each jump rule by its text, which can match only a jump to the same chain. If that
// deletion fails, the emptied chain remains and has no effect.
const RemoveChainsFunction = `transaction() { { echo "*$table"; cat; echo COMMIT; } | "$program-restore" -w --noflush; }
remove_chains() {
	for program in iptables ip6tables; do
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
		if listed=$(nft list chains "${program%tables}" 2>/dev/null); then
			printf '%s\n' "$listed" | grep -E "chain ($1)-" >/dev/null || continue
		fi
		echo "$program-save can't read all rules, so the cluster's rules may remain: reboot the host, and run the command again" >&2
		exit 1
	done
}
`
