export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
apt() {
	apt-get -q -y -o DPkg::Lock::Timeout=0 "$@" >"$kinstall_run.apt" 2>&1 && return
	said=$(cat "$kinstall_run.apt")
	case $said in *'Could not get lock'*) exit "$exit_busy" ;; esac
	return 1
}
