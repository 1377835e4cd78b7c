# shellcheck shell=sh
# Builds DIR/disk.img from the shared root file system LOWER and the machine's
# own files in DIR/upper. Runs in a private mount namespace. If SELINUX is true,
# it labels the machine's own files.
set -eu
cd "$DIR"

mount -t overlay -o "lowerdir=$LOWER,upperdir=$DIR/upper,workdir=$DIR/work" lab root
if "$SELINUX"; then
	chroot root setfiles -F /etc/selinux/default/contexts/files/file_contexts /
fi

# The file is sparse. Sizes are in MiB.
root=20480 swap=512
truncate -s "$((1 + root + swap + 1))M" disk.img
printf 'label: gpt\nstart=1MiB, size=%sMiB, type=linux\nsize=%sMiB, type=swap\n' $root $swap | sfdisk --quiet --no-reread --no-tell-kernel disk.img
mke2fs -q -F -t ext4 -E offset=1048576,lazy_itable_init=0 -d root disk.img "${root}M"
truncate -s "${swap}M" swap.img
mkswap --quiet swap.img
dd if=swap.img of=disk.img bs=1M count=1 seek=$((1 + root)) conv=notrunc status=none
rm swap.img
