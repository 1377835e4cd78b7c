# Makes a repository of packages with all their dependencies, as for a machine that has no
# package at all. They are resolved one by one: those of different hosts may conflict.
set -eu
export LC_ALL=C
umask 022

repository() { # NAME…: prints it as a tar archive
	work=$(mktemp -d /var/tmp/kinstall-bundle.XXXXXXXX)
	trap 'rm -rf -- "$work"' EXIT
	trap 'exit 1' HUP INT TERM PIPE
	mkdir "$work/repository"
	cd "$work/repository"
	download "$@" >&2
	tar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -cf - .
}
