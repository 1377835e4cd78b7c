# shellcheck shell=sh
# Builds DIR/debian.box for the libvirt provider from the root file system ROOT.
# KVM is true or false. PARAMETERS are further kernel parameters.
# Runs in a private mount namespace.
set -eu
cd "$DIR"
mkdir upper work root box
mount -t overlay -o "lowerdir=$ROOT,upperdir=$DIR/upper,workdir=$DIR/work" box root

# Every box has the user vagrant, with sudo and Vagrant's well-known key.
chroot root useradd --create-home --shell /bin/bash --password '*' vagrant
echo 'vagrant ALL=(ALL) NOPASSWD: ALL' >root/etc/sudoers.d/vagrant
mkdir root/home/vagrant/.ssh
cp /usr/share/rubygems-integration/all/gems/vagrant-[0-9]*/keys/vagrant.pub root/home/vagrant/.ssh/authorized_keys
chroot root chown -R vagrant: /home/vagrant

# Each machine generates its own host key. An RSA key would take too long under emulation.
ln -sf /dev/null root/etc/systemd/system/sshd-keygen.service
mkdir -p root/etc/systemd/system/ssh.service.d
cat >root/etc/systemd/system/ssh.service.d/box.conf <<'END'
[Service]
ExecStartPre=
ExecStartPre=sh -c 'test -e /etc/ssh/ssh_host_ed25519_key || ssh-keygen -q -t ed25519 -N "" -f /etc/ssh/ssh_host_ed25519_key'
END
: >root/etc/machine-id
# Vagrant's SSH client lacks ChaCha20, which is the lab's only cipher.
sed -i '/^Ciphers /s/$/,aes128-ctr/' root/etc/ssh/sshd_config.d/lab.conf

# eth0 is Vagrant's NAT interface, and gets the default route.
printf '[Match]\nName=eth0\n\n[Network]\nDHCP=ipv4\n' >root/etc/systemd/network/eth0.network
echo 'nameserver 192.168.121.1' >root/etc/resolv.conf
echo debian >root/etc/hostname
printf '127.0.0.1 localhost\n127.0.1.1 debian\n' >root/etc/hosts
echo '/dev/vda / ext4 defaults 0 0' >root/etc/fstab

# The box refers to the disk and the kernel by path, so that Vagrant does not copy them.
mke2fs -q -t ext4 -E lazy_itable_init=0 -d root disk.img 20G
qemu-img create -q -f qcow2 -F raw -b "$DIR/disk.img" box/box.img
echo '{"provider": "libvirt", "format": "qcow2", "virtual_size": 20}' >box/metadata.json
cat >box/Vagrantfile <<END
Vagrant.configure("2") do |config|
  config.vm.provider :libvirt do |libvirt|
    libvirt.kernel = "$ROOT/vmlinuz"
    libvirt.initrd = "$ROOT/initrd.img"
    libvirt.cmd_line = "root=/dev/vda rw console=ttyS1 net.ifnames=0 quiet systemd.ssh_auto=no $PARAMETERS"
    libvirt.qemuargs value: "-chardev"
    libvirt.qemuargs value: "file,id=log,append=on,path=$DIR/console.log"
    libvirt.qemuargs value: "-device"
    libvirt.qemuargs value: "isa-serial,chardev=log,index=1"
    libvirt.graphics_type = "none"
    libvirt.disk_driver cache: "unsafe"
    unless $KVM
      libvirt.driver = "qemu"
      libvirt.cpu_mode = "custom"
      libvirt.cpu_model = "qemu64"
    end
  end
end
END
tar -C box -cf debian.box box.img metadata.json Vagrantfile
