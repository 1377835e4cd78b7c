#!/bin/sh
# Written by kinstall. Takes a snapshot of etcd, verifies it and deletes the oldest ones.
#
# Without an argument (kinstall-backup.timer), only the leader takes a snapshot. With an
# argument (kinstall apply), any member does, and the argument names the change that
# follows. The two kinds of snapshots have separate retention.
set -eu
umask 077
change=${1-}
cd -- {{sh .Directory}}
export ETCDCTL_ENDPOINTS=https://{{.Endpoint}}
export ETCDCTL_CACERT={{sh .Authority}} ETCDCTL_CERT={{sh .Certificate}} ETCDCTL_KEY={{sh .Key}}
# The defaults, 2 s and 5 s, are too short for a busy or slow host.
export ETCDCTL_DIAL_TIMEOUT=30s ETCDCTL_COMMAND_TIMEOUT=30s
exec 7<.
flock 7

fail() {
	echo "$*" >&2
	exit 1
}

# request repeats a failed request once, because etcd times out during an election or a
# stall of its disk. The request must be idempotent.
request() { etcdctl "$@" || etcdctl "$@"; }

# field prints one field of $answer, the output of an etcd tool.
field() { printf '%s\n' "$answer" | sed -n "s/^\"$1\" : //p"; }

# snapshots lists the snapshots, newest first, except those of an earlier history.
snapshots() {
	for name in etcd-[0-9]*Z-r[0-9]*.db; do
		if [ -e "$name" ] && ! grep -qsxF -- "$name" .earlier-history; then echo "$name"; fi
	done | sort -r
}

# counter prints how many snapshots of a member this database has recorded.
counter() {
	value=$(request get --print-value-only "/kinstall/snapshots/$1") || exit
	echo "${value:-0}"
}

delete() { while read -r old; do rm -f -- "$old"; done; }

if [ -z "$change" ] && ! systemctl is-active --quiet etcd.service; then exit 0; fi
if answer=$(etcdctl endpoint status -w fields); then
	if [ -z "$change" ] && [ "$(field Leader)" != "$(field MemberID)" ]; then exit 0; fi
else
	# Continue even as a follower: this member may have led when the others skipped the snapshot.
	answer=$(etcdctl endpoint status -w fields)
fi
cluster=$(field ClusterID) member=$(field MemberID)

# Each snapshot increments a counter in etcd, and .history records its value. A database
# that was emptied or rolled back has a lower counter, however high its revision gets.
diverged="no snapshot was taken or deleted: etcd's database does not continue the history of the snapshots in $PWD. kinstall status shows the next step."
highest=$(snapshots | sed 's/.*Z-r\([0-9]*\).*/\1/' | sort -n | tail -n 1)
if [ -z "$highest" ]; then
	rm -f .history
elif [ -e .history ]; then
	read -r last_cluster last_member last_count <.history
	count=$(counter "$last_member")
	if [ "$cluster" != "$last_cluster" ] || [ "$count" -lt "$last_count" ]; then fail "$diverged"; fi
fi
count=$(counter "$member")
count=$((count + 1))
record() {
	echo "$cluster $member $count" >.history.new
	sync -d .history.new
	mv .history.new .history
}
answer=$(request endpoint status -w fields) # after the read above, the member has caught up
if [ "$(field Revision)" -lt "${highest:-0}" ]; then
	# Record a count that etcd lacks: the revision may catch up, the counter can't.
	if [ ! -e .history ]; then record; fi
	fail "$diverged"
fi

# A full disk would stop etcd if its data is on the same disk.
size=$(($(field DBSize) / 1024))
free=$(df -Pk . | awk 'NR == 2 { print $4 }')
if [ "$free" -lt $((2 * size)) ]; then
	fail "not enough disk space for a snapshot in $PWD: $((2 * size)) KiB are needed (twice the size of the database), $free KiB are free"
fi

# A database that has reached its quota rejects the write, and still needs a snapshot.
if request put "/kinstall/snapshots/$member" "$count" >/dev/null; then record; fi

unverified=new.db
rm -f -- "$unverified" "$unverified.part" # left by an interrupted run
(unset ETCDCTL_COMMAND_TIMEOUT && request snapshot save "$unverified") # a large database takes longer
answer=$(etcdutl snapshot status "$unverified" -w fields)
# etcdutl reads the database but ignores the checksum that etcd appends to it.
if [ "$(head -c -32 "$unverified" | sha256sum | cut -c -64)" != "$(tail -c 32 "$unverified" | od -An -vtx1 | tr -d ' \n')" ]; then
	fail "the snapshot does not have the checksum that etcd sent with it"
fi
snapshot=etcd-$(date -u +%Y%m%dT%H%M%SZ)-r$(field Revision)${change:+-before-$change}.db
mv -- "$unverified" "$snapshot"
sync -d -- .
echo "snapshot: $PWD/$snapshot, $(field Keys) keys"

if [ -n "$change" ]; then
	# A change may take several applies. Keep its first and its latest snapshot.
	snapshots | grep -F -e "-before-$change.db" | sed '1d;$d' | delete
	snapshots | grep -e -before- | sed 1,2d | tail -n +{{.First}} | delete
	exit 0
fi

failed=0
{{- if .After}}
SNAPSHOT=$PWD/$snapshot sh -c {{sh .After}} 7<&- || failed=$?
{{- end}}
# Also after a failed upload, or the snapshots would fill the disk.
snapshots | grep -v -e -before- | tail -n +{{.First}} | delete
if [ "$failed" != 0 ]; then fail "$snapshot was not sent away: the command ended with exit code $failed"; fi
