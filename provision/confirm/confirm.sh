umask 077
if ! cd "$session" 2>/dev/null; then echo gone; exit 0; fi
if mv -T armed confirmed 2>/dev/null || [ -e confirmed ]; then # an earlier attempt may have lost its connection
	systemctl stop "$unit".timer "$unit".service 2>/dev/null || true
	rm -f -- "$wants" "$boot"
	for file; do rm -f -- "../kept/files$file" "../kept/absent$file"; done
	rm -rf -- files sysctls rules units network hostname revert.sh until*
fi
for answer in confirmed reverting reverted; do
	if [ -e "$answer" ]; then
		echo "$answer"
		cat log 2>/dev/null || true
		exit 0
	fi
done
echo gone
