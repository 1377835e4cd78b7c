# Makes a repository of packages with all their dependencies, as for a machine that has no
# package at all. They are resolved one by one: those of different hosts may conflict.
set -eu
export LC_ALL=C
umask 022

repository() { # MANAGER NAME…: prints it as a tar archive
	work=$(mktemp -d /var/tmp/kinstall-bundle.XXXXXXXX)
	trap 'rm -rf -- "$work"' EXIT
	trap 'exit 1' HUP INT TERM PIPE
	mkdir "$work/repository"
	cd "$work/repository"
	manager=$1
	shift
	"by_$manager" "$@" >&2
	tar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -cf - .
}

private_apt() { # leaves the machine's own lists alone, and needs no root
	apt-get -q -o Dir::State::lists="$work/lists" -o Dir::State::status="$work/status" -o Dir::Cache="$work" \
		-o Dir::Cache::pkgcache=pkgcache.bin -o APT::Sandbox::User=root "$@"
}

by_apt() {
	mkdir -p "$work/lists/partial" "$work/archives/partial"
	: >"$work/status"
	private_apt update
	for name; do
		private_apt --simulate --no-install-recommends install "$name" >>"$work/plan" || {
			echo "$name can't be had there with all that it depends on"
			exit 1
		}
	done
	private_apt download $(sed -n 's/^Inst \([^ ]*\) (\([^ ]*\) .*/\1=\2/p' "$work/plan" | sort -u)
	for file in *.deb; do
		dpkg-deb --field "$file"
		printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$file" "$(stat -c %s "$file")" "$(sha256sum <"$file" | cut -d ' ' -f 1)"
	done >Packages
}

by_dnf() {
	. /etc/os-release
	command -v createrepo_c || dnf -y install createrepo_c
	for name; do
		dnf -y --installroot="$work/root" --releasever="${VERSION_ID%%.*}" --setopt=varsdir=/etc/dnf/vars --setopt=module_platform_id="${PLATFORM_ID-}" \
			--setopt=install_weak_deps=False --downloadonly --destdir="$PWD" install "$name"
	done
	touch -d @0 ./*.rpm
	createrepo_c --no-database --revision 1 --set-timestamp-to-revision .
}
