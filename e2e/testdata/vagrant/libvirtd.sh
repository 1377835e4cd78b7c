# shellcheck shell=sh
# Runs libvirtd until standard input is closed, and prints "ready" when libvirtd
# listens. This script is the first process of new PID, mount and network
# namespaces, so the machines, bridges and firewall rules end with it.
# All files that libvirt writes are stored in DIR.
set -eu
test $$ = 1
cd "$DIR"

mkdir etc etc.work
mount -t overlay -o "lowerdir=/etc,upperdir=$DIR/etc,workdir=$DIR/etc.work" etc /etc
for dir in /var/lib /var/log /var/cache; do
	mkdir -p ".$dir"
	mount --bind ".$dir" $dir
done
mount -t tmpfs run /run
mount -t sysfs sysfs /sys # shows this namespace's interfaces, and hides the cgroups
ip link set lo up

# libvirtd looks up its default user even if the configuration names another.
id libvirt-qemu >/dev/null 2>&1 || useradd --system --no-log-init --user-group libvirt-qemu
mkdir -p /etc/libvirt /var/log/libvirt
cat >/etc/libvirt/qemu.conf <<END
user = "root"
group = "root"
dynamic_ownership = 0
remember_owner = 0
security_driver = "none"
cgroup_controllers = []
namespaces = []
stdio_handler = "file"
END
echo 'auth_unix_rw = "none"' >/etc/libvirt/libvirtd.conf

libvirtd --daemon # returns when the socket exists
echo ready
# While the shell waits for cat, it also reaps the machines that exit.
cat >/dev/null
exit 0
