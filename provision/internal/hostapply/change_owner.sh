case $group in *[!0-9]*) getent group "$group" >/dev/null || groupadd --system "$group" ;; esac
case $user in *[!0-9]*) getent passwd "$user" >/dev/null || useradd --system --gid "$group" --home-dir "$dir" --no-create-home --shell /usr/sbin/nologin "$user" ;; esac
case $(systemctl show --property ActiveState --value -- "$unit") in
active)
	pid=$(systemctl show --property MainPID --value -- "$unit")
	if [ "$(stat -c %U -- "/proc/$pid")" != "$user" ]; then systemctl stop -- "$unit"; fi ;;
activating|reloading|deactivating) systemctl stop -- "$unit" ;;
esac
directory "$dir"
find "$dir" -mindepth 1 ! \( -user "$user" -group "$group" \) -exec chown -h -- "$user:$group" {} +
