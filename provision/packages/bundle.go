package packages

// These scripts restrict apt and dnf to the package repository from an air-gapped bundle. They skip
// signature checks. That is safe because the signatures were verified when the bundle was built,
// and the archive's digest proves that the packages have not changed since.
const (
	OnlyForAPT = `mkdir -p "$tmp/lists/partial" "$tmp/none"
echo "deb [trusted=yes] file:$tmp ./" >"$tmp/sources.list"
printf '%s "%s";\n' Dir::Etc::sourcelist "$tmp/sources.list" Dir::Etc::sourceparts "$tmp/none" Dir::State::lists "$tmp/lists" \
	Dir::Cache::pkgcache '' Dir::Cache::srcpkgcache '' APT::Sandbox::User root >"$tmp/apt.conf"
export APT_CONFIG="$tmp/apt.conf"
apt-get -q update >/dev/null 2>&1 || true
`
	OnlyForDNF = `printf '[kinstall]\nname=bundle\nbaseurl=file://%s\ngpgcheck=0\nrepo_gpgcheck=0\n' "$tmp" >"$tmp/kinstall.repo"
dnf() { command dnf --setopt=reposdir="$tmp" --setopt=cachedir="$tmp/cache" --repo=kinstall "$@"; }
`
)
