# shellcheck shell=sh
# Runs its arguments as a command that can execute arm64 programs, also in a
# chroot. It needs a private mount namespace: the kernel drops the handler
# together with the last mount of binfmt_misc.
set -eu

handlers=/proc/sys/fs/binfmt_misc
mount -t binfmt_misc binfmt_misc $handlers
if [ ! -e $handlers/qemu-aarch64 ]; then
	cat /usr/lib/binfmt.d/qemu-aarch64.conf >$handlers/register
fi

# The default processor has pointer authentication, which is very slow to emulate.
export QEMU_CPU=cortex-a72
exec "$@"
