{{- /*
Runs before the kernel is installed; $1 is the new root. kernel.sh makes the initramfs that is
booted, so Debian's own is made as cheaply as it can be.
*/ -}}
set -eu
mkdir -p "$1/etc/initramfs-tools/conf.d"
printf 'MODULES=list\nCOMPRESS=lz4\nBUSYBOX=n\nFSTYPE=ext4\n' > "$1/etc/initramfs-tools/conf.d/ccloudvm"
