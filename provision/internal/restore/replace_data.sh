if [ ! -d "$ready"/member ]; then echo "$ready no longer exists" >&2; exit "$stale"; fi
if systemctl cat -- "$unit" >/dev/null 2>&1; then
	systemctl stop -- "$unit"
	systemctl reset-failed -- "$unit" 2>/dev/null || true
fi
while [ -e "$aside" ]; do aside=$aside+; done # left by a run that was killed
if [ -e "$data"/member ]; then mv -T -- "$data"/member "$aside"; fi
mv -T -- "$ready"/member "$data"/member
rm -rf -- "$ready"
sync -d -- "$data"
