# Prints the iptables backend that the host does not use, if it has rules of kube-proxy.
systemctl is-active --quiet kube-proxy.service || exit
case $(iptables --version) in
*nf_tables*)
	# Listing a legacy table would create it.
	grep -qsx nat /proc/net/ip_tables_names || exit
	unused=legacy
	;;
*legacy*) unused=nft ;;
*) exit ;;
esac
if "iptables-$unused" -w 5 -t nat -S KUBE-SERVICES | grep -q '^-A'; then echo "$unused"; fi
