{{- /*
Leaves what QEMU boots in the new root $1, as ccloudvm.kernel and ccloudvm.initrd. Both are made
for an emulated processor, on which Debian's own take ten seconds more. Only a PC has SMBIOS
without UEFI, so others need qemu_fw_cfg for systemd's credentials.
*/ -}}
set -eu
cd "$1"
# QEMU enters an unpacked kernel directly (PVH). Other packers than xz are fast enough, and boot
# loaders need the packed file. The numbers are setup_sects and payload_offset of the boot protocol.
cp boot/vmlinuz-* ccloudvm.kernel
{{- if not .Boots}}
if grep -qx CONFIG_KERNEL_XZ=y boot/config-* && grep -qx CONFIG_PVH=y boot/config-*; then
  sectors=$(od -An -tu1 -j497 -N1 ccloudvm.kernel) offset=$(od -An -tu4 -j584 -N4 ccloudvm.kernel)
  tail -c +$(((sectors + 1) * 512 + offset + 1)) boot/vmlinuz-* |
    chroot . xz -dc --single-stream > ccloudvm.kernel
fi
{{- end}}

# The initramfs loads drivers and mounts the root, without udev. The drive with the seed is there
# before cloud-init looks for it: a guest without its seed lets nobody in.
mkdir -p first/bin first/dev first/modules first/root first/usr/lib
ln -s usr/lib first/lib
cp usr/lib/klibc-*.so first/usr/lib/
for program in sh insmod mount run-init; do cp "usr/lib/klibc/bin/$program" first/bin/; done
number=10
for module in $(chroot . modprobe --set-version "$(ls lib/modules)" --show-depends --quiet --all \
    virtio_pci virtio_blk virtio_scsi sr_mod virtio_net virtio_console ext4{{if not .Arch.PC}} qemu_fw_cfg{{end}} |
    awk '$1 == "insmod" && !seen[$2]++ {print $2}'); do
  number=$((number + 1))
  chroot . xz -dcf "$module" > "first/modules/$number.ko"
done
cat > first/init <<'END'
#!/bin/sh
PATH=/bin
mount -t devtmpfs none /dev
for module in /modules/*; do insmod "$module"; done
mount -t ext4 -o noinit_itable {{if .Boots}}/dev/vda2{{else}}/dev/vda{{end}} /root
mount -o move /dev /root/dev
exec run-init /root /sbin/init
END
chmod 755 first/init
chroot . sh -c 'cd /first && find . | cpio --quiet -o -H newc' > ccloudvm.initrd
rm -r first
