private_apt() { # leaves the machine's own lists alone, and needs no root
	apt-get -q -o Dir::State::lists="$work/lists" -o Dir::State::status="$work/status" -o Dir::Cache="$work" \
		-o Dir::Cache::pkgcache=pkgcache.bin -o APT::Sandbox::User=root "$@"
}

download() {
	mkdir -p "$work/lists/partial" "$work/archives/partial"
	: >"$work/status"
	private_apt update
	for name; do
		private_apt --simulate --no-install-recommends install "$name" >>"$work/plan" || {
			echo "$name can't be had there with all that it depends on"
			exit 1
		}
	done
	# shellcheck disable=SC2046 # one argument for each package
	private_apt download $(sed -n 's/^Inst \([^ ]*\) (\([^ ]*\) .*/\1=\2/p' "$work/plan" | sort -u)
	for file in *.deb; do
		dpkg-deb --field "$file"
		printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$file" "$(stat -c %s "$file")" "$(sha256sum <"$file" | cut -d ' ' -f 1)"
	done >Packages
}
