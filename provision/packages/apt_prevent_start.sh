policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ] || grep -q KINSTALL_HELD_BACK "$policy"; then
	trap 'rm -f -- "$policy" "$policy.kinstall"' EXIT
	printf '%s\n' '#!/bin/sh
# Written by kinstall for as long as it installs packages: services that it
# configures are started after that.
for word; do
	case " ${KINSTALL_HELD_BACK-} " in *" ${word%.service}.service "*) exit 101 ;; esac
done
exit 0' >"$policy.kinstall"
	chmod 0755 "$policy.kinstall"
	mv -f -- "$policy.kinstall" "$policy"
	export KINSTALL_HELD_BACK="$held_back"
fi
