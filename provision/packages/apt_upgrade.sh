upgrade() {
	apt -o Dir::Etc::Preferences="$kinstall_run.pins" -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold --with-new-pkgs upgrade
}
own=
eval "$(apt-config shell own Dir::Etc::Preferences/f)"
{
	for name; do
		if version=$(dpkg-query -W -f '${Version}\n' -- "$name" 2>/dev/null | head -n 1) && [ -n "$version" ]; then
			printf 'Package: %s\nPin: version %s\nPin-Priority: %s\n\n' "$name" "$version" 1001 "$name" '*' -1
		fi
	done
	if [ -f "$own" ]; then cat -- "$own"; fi
} >"$kinstall_run.pins"
umask 022
apt -o APT::Update::Error-Mode=any update || fail
if upgrade; then exit 0; fi
case $said in
*'dpkg --configure -a'*)
	dpkg --force-confdef --force-confold --configure -a >/dev/null 2>&1 || true
	if upgrade; then exit 0; fi
	;;
esac
fail
