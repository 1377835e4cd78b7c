installed && [ -S /run/containerd/containerd.sock ] || exit
plugin=$(timeout 10 ctr plugins ls -d id==overlayfs) || { echo unknown; exit; }
case $plugin in *Error:*) exit ;; esac
root=$(printf '%s\n' "$plugin" | sed -n 's/^[[:space:]]*root[[:space:]]*//p')
[ -n "$root" ] || exit
missing=0
for _ in 1 2 3; do
	listed=$(timeout 10 ctr -n k8s.io snapshots --snapshotter overlayfs ls) || { echo unknown; exit; }
	set -- "$root"/snapshots/[0-9]*/fs
	[ -d "$1" ] || set --
	missing=$(($(printf '%s\n' "$listed" | wc -l) - 1 - $#))
	[ "$missing" -gt 0 ] || exit
done
echo "$missing $root/snapshots"
