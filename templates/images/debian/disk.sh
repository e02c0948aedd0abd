{{- /*
Turns the root $1 into a disk without a loop device or a mount, and leaves it inside for mmdebstrap to hand out: that
works in a user namespace, which may not write to the user's own files.
*/ -}}
set -eu
echo 'I: writing the disk' >&2
trap 'rm -f "$1.raw" "$1.kernel" "$1.initrd"' EXIT
mv "$1/etc/apt/apt.conf.d/00mmdebstrap" "$1.apt" # of the build, not of the image
mv "$1/ccloudvm.kernel" "$1.kernel"; mv "$1/ccloudvm.initrd" "$1.initrd"
mkdir "$1.view"
# A bind mount that is not recursive shows the new root without the /proc, /sys and /dev that are mounted in it. Its /tmp is hidden:
# mmdebstrap keeps the configuration there by which apt works on the new root and not on this machine.
unshare --mount sh -euc 'mount --bind "$1" "$1.view"
  mount -t tmpfs -o mode=1777 tmpfs "$1.view/tmp"
  mke2fs -q -F -t ext4 -L root -m 0 -i 32768 -E lazy_itable_init=1,lazy_journal_init=1 -J size=32 -d "$1.view" "$1.raw" 8G' disk "$1"
rmdir "$1.view"
mv "$1.apt" "$1/etc/apt/apt.conf.d/00mmdebstrap"
qemu-img convert -f raw -O qcow2 "$1.raw" "$1/ccloudvm.disk"
mv "$1.kernel" "$1/ccloudvm.kernel"; mv "$1.initrd" "$1/ccloudvm.initrd"
echo 'I: handing out the image' >&2
