snapshots() { ctr -n k8s.io snapshots --snapshotter overlayfs "$@"; }
root=$(ctr plugins ls -d id==overlayfs | sed -n 's/^[[:space:]]*root[[:space:]]*//p')
if [ -z "$root" ]; then echo "containerd does not report the directory of its snapshots" >&2; exit 1; fi
[ -d "$root/snapshots" ] || install -d -m 700 "$root/snapshots"
listed=$(snapshots ls)
broken=
for entry in $(printf '%s\n' "$listed" | awk 'NR > 1 { print $NF "/" $1 }'); do
	key=${entry#*/}
	if [ "${entry%%/*}" = Committed ]; then
		# Only a view of a committed snapshot shows its directories.
		snapshots rm kinstall-view 2>/dev/null || true
		mounts=$(snapshots view --target / kinstall-view "$key" 2>&1) || true
	else
		mounts=$(snapshots mounts / "$key" 2>&1) || true
	fi
	for directory in $(printf '%s\n' "$mounts" | tr ' ,:=' '[\n*]' | grep -F "$root/snapshots/" || true); do
		if [ ! -d "$directory" ]; then
			broken="$broken $key"
			break
		fi
	done
done
snapshots rm kinstall-view 2>/dev/null || true
# A snapshot can only be removed after its children.
while [ -n "$broken" ]; do
	left=
	for key in $broken; do snapshots rm "$key" 2>/dev/null || left="$left $key"; done
	if [ "$left" = "$broken" ]; then break; fi
	broken=$left
done
