# ask_certificates sends the certificates from files that may also contain private keys.
# It never prints a key, even if a certificate's END line is missing.
ask_certificates() {
	for line in $certificates; do
		ask_certificate "${line%% *}" "${line#* }"
	done
}

# ask_certificate INDEX PATH [again]
ask_certificate() {
	form='file'
	if [ -L "$2" ]; then form='link'; fi
	if [ ! -e "$2" ]; then
		if absent "$2"; then
			answer "$1" ok absent
		elif [ "$form" = link ]; then
			answer "$1" ok dangling
		elif [ $# -lt 3 ] && [ -e "$2" ]; then
			ask_certificate "$1" "$2" again # the kubelet has just created the file
		else
			answer "$1" failed "$why"
		fi
	elif out=$(sed -n '/-----BEGIN CERTIFICATE-----/,/-----END CERTIFICATE-----/{/PRIVATE KEY/q
p
}' "$2" 2>&1); then
		answer "$1" ok "$form$nl$out"
	else
		answer "$1" failed "$out"
	fi
}

# ask_keyrings sends only the first "# keys:" comment of each key file. That line
# describes the keys without revealing them.
ask_keyrings() {
	for line in $keyrings; do
		index=${line%% *} path=${line#* }
		if [ ! -e "$path" ]; then
			if absent "$path"; then
				answer "$index" ok absent
			else
				answer "$index" failed "$why"
			fi
		elif out=$(sed -n '/^# keys: /{p
q
}' "$path" 2>&1); then
			answer "$index" ok "value$nl$out"
		else
			answer "$index" failed "$out"
		fi
	done
}
