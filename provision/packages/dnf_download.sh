download() {
	. /etc/os-release
	command -v createrepo_c || dnf -y install createrepo_c
	for name; do
		dnf -y --installroot="$work/root" --releasever="${VERSION_ID%%.*}" --setopt=varsdir=/etc/dnf/vars --setopt=module_platform_id="${PLATFORM_ID-}" \
			--setopt=install_weak_deps=False --downloadonly --destdir="$PWD" install "$name"
	done
	touch -d @0 ./*.rpm
	createrepo_c --no-database --revision 1 --set-timestamp-to-revision .
}
