umask 077
keep() {
	content=$base/kept/files$1 absent=$base/kept/absent$1
	if [ -e "$content" ] || [ -e "$absent" ]; then
		return
	elif [ -e "$1" ]; then
		mkdir -p -- "${content%/*}"
		cp -fp -- "$1" "$content.new"
		mv -fT -- "$content.new" "$content"
	else
		mkdir -p -- "${absent%/*}"
		: >"$absent"
	fi
}
