package packages

// ExitBusy is the exit code of APTScript and DNFScript if another process holds a package manager
// lock.
const ExitBusy = 75

// LockHolder is a script that prints the holder of a package manager lock, such as "apt-get (PID
// 812, apt-daily.service)". dnf stores the holder in PID files.
const LockHolder = `holds() { # PID
	name='a program'
	read -r name 2>/dev/null <"/proc/$1/comm" || true
	unit=$(sed -n 's,.*/\([^/]*[.]service\).*,\1,p' "/proc/$1/cgroup" 2>/dev/null | head -n 1)
	echo "$name (PID $1${unit:+, $unit})"
	exit 0
}
for file in /var/lib/dpkg/lock-frontend /var/lib/dpkg/lock /var/lib/apt/lists/lock /var/cache/apt/archives/lock; do
	inode=$(stat -c %i "$file" 2>/dev/null) || continue
	while read -r _ kind _ _ pid at _; do
		case $kind/$at in POSIX/*":$inode") holds "$pid" ;; esac
	done </proc/locks
done
for file in /var/cache/dnf/metadata_lock.pid /var/cache/dnf/download_lock.pid /var/lib/dnf/rpmdb_lock.pid; do
	pid=$(cat "$file" 2>/dev/null) || continue
	if [ -n "$pid" ] && [ -d "/proc/$pid" ]; then holds "$pid"; fi
done
`
