content() { ctr -n k8s.io content get "$1" 2>/dev/null || true; }
identifies() { grep -q -F -e "$digests"; }
same() { # MEDIA_TYPE DIGEST
	if { echo "$2"; content "$2"; } | identifies; then return; fi
	case $1 in *index* | *list*) ;; *) return 1 ;; esac
	# A pulled image has an index, with one manifest for each platform.
	for manifest in $(content "$2" | grep -o 'sha256:[0-9a-f]*'); do
		if content "$manifest" | identifies; then return; fi
	done
	return 1
}
complete=$(ctr -n k8s.io images check | awk '$4 == "complete" && $NF == "true" { print $1, $2, $3 }')
for name in "$wanted" "$archived" "$id"; do
	found=$(printf '%s\n' "$complete" | awk -v name="$name" '$1 == name { print $2, $3 }')
	if [ -n "$found" ] && same $found; then
		if [ "$name" != "$wanted" ]; then ctr -n k8s.io images tag --force "$name" "$wanted" >/dev/null; fi
		pin
		echo "${found#* }"
		break
	fi
done
