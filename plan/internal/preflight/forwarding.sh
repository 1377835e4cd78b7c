if ! command -v nft >/dev/null && [ -d /sys/module/nf_tables ]; then echo "unknown: the rules for forwarded packets (nft is missing)"; fi
own=nft
case $(iptables -V) in *legacy*) own=legacy ;; esac
nft list chains | while read -r kind a b rest; do
	case "$kind $a" in
	table*) table="$a $b" ;;
	chain*) chain=$a ;;
	"type filter")
		case "$own $table $chain/$b $rest" in
		"nft ip filter FORWARD/"*) ;;
		*" ip "*"/hook forward "*"policy drop;"* | *" inet "*"/hook forward "*"policy drop;"*)
			nft list chain $table "$chain" | grep -E 'accept|jump|goto|vmap|queue' | sed -E '/ct state|icmp/{/new|tcp|udp/!d}' | grep -q . || echo "$table $chain"
			;;
		esac
		;;
	esac
done
if [ "$own" = nft ] && grep -qsx filter /proc/net/ip_tables_names; then
	rules=$(iptables-legacy -S FORWARD) && case $rules in
	*'-P FORWARD DROP'*) printf '%s\n' "$rules" | grep -e ' -j ' | grep -q -v -E 'ESTABLISHED|icmp|-j (DROP|REJECT)' || echo legacy ;;
	esac
fi
