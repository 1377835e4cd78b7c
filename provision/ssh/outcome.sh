umask 077
unended() { echo "$unended$1" >&2; exit "$code"; }
look() {
	state= pid=
	while read -r word more; do state=$word pid=$more; done <"$run"
}
set -C
echo never 2>/dev/null >"$run" || true
set +C
look
if [ "$state" = begun ] && kinstall_runs "$pid"; then
	[ "$kill" = true ] || unended "$running"
	kinstall_kill "$pid" 2>/dev/null
fi
look
case $state in
never) unended "$not_begun" ;;
begun) cat "$run.out" 2>/dev/null; cat "$run.err" >&2; unended "$killed" ;;
'') unended "$running" ;; # it is about to say that it has begun
esac
cat "$run.out"
cat "$run.err" >&2
exit "$state"
