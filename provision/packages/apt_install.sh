install() {
	apt --no-install-recommends --no-remove -o Dpkg::Options::=--force-confold install "$@" && return
	found=$(dpkg-query -W -f '${db:Status-Status}\n' -- "$@" 2>/dev/null) && [ "$(printf '%s\n' "$found" | sort -u)" = installed ]
}
ended() {
	if [ "$#" -gt 0 ]; then return; fi
	disable
	exit 0
}
if install "$@"; then set --; fi
ended "$@"
case $said in
*'dpkg --configure -a'*)
	dpkg --force-confold --configure -a >/dev/null 2>&1 || true
	if install "$@"; then set --; fi
	ended "$@"
	;;
esac
said=
apt update || true
lists=$said
for name; do # one unavailable package would block the others
	shift
	if ! install "$name"; then
		set -- "$@" "$name"
		printf '%s%s\n%s\n' "$package_mark" "$name" "$said" >&2
	fi
done
ended "$@"
disable # for the packages that were installed
printf '%s\n' "$lists_mark" "$lists" "$sources_mark" >&2
grep -r -H -s -E '^[[:space:]]*(deb|URIs:)' /etc/apt/sources.list /etc/apt/sources.list.d >&2 || true
exit 1
