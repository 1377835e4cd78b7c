# shellcheck shell=sh
# Runs by chroot in the root file system of a virtual machine, before
# root-setup.sh. It adds a kernel and the services that a container doesn't need.
# PACKAGES names further packages.
set -eu

printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod 755 /usr/sbin/policy-rc.d
install_packages() { apt-get -q -y --no-install-recommends install "$@"; }
apt-get -q update

# A small initramfs is quicker to build and to boot.
mkdir -p /etc/initramfs-tools/conf.d
printf 'MODULES=list\nRESUME=none\n' >/etc/initramfs-tools/conf.d/lab
# shellcheck disable=SC2086 # a list
install_packages e2fsprogs initramfs-tools libpam-systemd udev zstd $PACKAGES
printf '%s\n' virtio_pci virtio_blk ext4 >>/etc/initramfs-tools/modules
install_packages "linux-image-cloud-$(dpkg --print-architecture)"
rm /usr/sbin/policy-rc.d

# The layout of Debian's installer: a root partition and a swap partition.
cat >/etc/fstab <<END
/dev/vda1 / ext4 errors=remount-ro 0 1
/dev/vda2 none swap sw 0 0
END

systemctl --quiet enable systemd-networkd.service
# Background jobs would take minutes under emulation. lab-machine.service is for containers.
systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service fstrim.timer
mkdir -p /etc/systemd/system/lab-machine.service.d
printf '[Unit]\nConditionVirtualization=container\n' >/etc/systemd/system/lab-machine.service.d/vm.conf

# An emulated processor is several times slower at AES than at ChaCha20.
echo 'Ciphers chacha20-poly1305@openssh.com' >/etc/ssh/sshd_config.d/lab.conf
