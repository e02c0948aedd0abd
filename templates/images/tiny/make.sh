{{- /*
Debian's kernel for arm64 is not compressed, so its boot partition is larger. It has no pvpanic
driver, its driver for the power button is built in, and it hot-plugs disks by PCI Express.
*/ -}}
{{- $sectors := 49152}}{{$rootSector := 51200}}{{$rootAtMiB := 25}}{{$rootMiB := 999 -}}
{{- if not .Arch.PC}}{{$sectors = 81920}}{{$rootSector = 83968}}{{$rootAtMiB = 41}}{{$rootMiB = 983}}{{end -}}
set -eu
# Makes the disk /disk out of the packages' files in $1, by programs out of the same packages; /tiny there holds this file's neighbours.
cd "$1"
append='console={{.Arch.Console}} quiet nowatchdog mitigations=off norandmaps net.ifnames=0'
# What a small machine never uses costs a quarter of its boot when it is emulated: self-tests of ciphers, keys to judge modules by (which come from
# this very image), probes for debuggers. An expedited grace period of RCU is shorter than a tick, and there is one for each module.
append="$append cryptomgr.notests rcupdate.rcu_expedited=1 noreplace-smp edd=off"
# Nor does it use what the next line leaves out: its memory is new, nobody confines programs, and disks come and go by ACPI, so that PCI Express's
# own services in the ports for them are superfluous.
append="$append init_on_alloc=0 nokaslr no_timer_check psi=0 audit=0 lsm=capability{{if .Arch.PC}} pcie_ports=compat{{end}}"
append="$append initcall_blacklist=load_system_certificate_list,init_kprobe_trace,btf_vmlinux_init,crypto_kdf108_init,slab_sysfs_init,init_encrypted"
kernel=$(echo lib/modules/*)
link() { for applet in $(chroot . /bin/busybox --list-full); do mkdir -p "$1/${applet%/*}"; [ -e "$1/$applet" ] || [ -L "$1/$applet" ] || ln -s /bin/busybox "$1/$applet"; done; }
modules() { # modules TREE NAME...: where modprobe looks for them, none of which needs another that is not loaded before it
  to=$1/$kernel; shift
  mkdir -p "$to"
  for name in "$@"; do
    cp "$(find "$kernel" -name "$name.ko")" "$to/"
    chroot . /usr/bin/lua5.4 /tiny/trim.lua "/$to/$name.ko"
    echo "$name.ko:" >> "$to/modules.dep"
  done
}
put() { # put TREE PROGRAM...: with the libraries that it is linked to
  to=$1; shift
  for path in "$@"; do
    for file in "$path" $(chroot . {{.Arch.Loader}} --list "/$path" | sed -n 's|.*\s/\(\S*\) (0x.*|\1|p'); do
      mkdir -p "$to/${file%/*}"
      cp -L "$file" "$to/$file"
    done
  done
}
link .
# What the root disk needs, the seed and the network, and what can come when the SSH server is up.
first='virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio_blk'
early='failover net_failover virtio_net scsi_common scsi_mod virtio_scsi cdrom sr_mod isofs virtio-rng{{if .Arch.PC}} pvpanic pvpanic-pci{{end}}'
late='{{if .Arch.PC}}button {{end}}evdev virtio_balloon virtio_console'

echo 'I: making the root file system' >&2
mkdir -p tree/bin tree/dev tree/etc/acpi/PWRF tree/etc/dropbear tree/home tree/mnt tree/proc tree/root tree/run tree/sys tree/tmp tree/usr/share/tiny tree/var/lib/tiny
cp bin/busybox tree/bin/
put tree usr/sbin/dropbear usr/bin/dropbearkey usr/bin/lua5.4 sbin/sfdisk usr/bin/resizepart sbin/resize2fs \
  usr/lib/{{.Arch.Uname}}-linux-gnu/lua/5.4/yaml.so
mkdir -p tree/usr/share/lua/5.4
cp -rL usr/share/lua/5.4/lyaml tree/usr/share/lua/5.4/
install -D -m 755 tiny/wget tree/usr/bin/wget
LC_ALL=C sed -i 's|/proc/self/exe\x00|/no/such/file.\x00|g' tree/bin/busybox # as in internal/busybox
link tree
for applet in $(chroot . /bin/busybox --list); do # the paths of SSH sessions lack /sbin
  [ -L "tree/bin/$applet" ] || [ -e "tree/bin/$applet" ] || [ -e "tree/usr/bin/$applet" ] || [ -L "tree/usr/bin/$applet" ] || ln -s busybox "tree/bin/$applet"
done
modules tree $early $late
echo $early > tree/etc/modules
echo $late > tree/etc/modules-late
for file in boot button disks final dhcp seed.lua; do cp "tiny/$file" tree/usr/share/tiny/; done
chmod 755 tree/usr/share/tiny/*
cp "tiny/inittab" tree/etc/inittab
install -m 755 "tiny/poweroff" tree/etc/acpi/PWRF/00000080
echo 'root:x:0:0:root:/root:/bin/sh' > tree/etc/passwd
printf 'root:x:0:\n' > tree/etc/group
printf '/bin/sh\n/bin/false\n' > tree/etc/shells
printf 'NAME=tiny\nPRETTY_NAME="tiny, of Debian packages"\n' > tree/etc/os-release
chmod 700 tree/root tree/etc/dropbear

mkdir -p first/bin first/dev first/proc first/root first/sys
cp bin/busybox first/bin/
modules first $first
echo $first > first/modules
install -m 755 "tiny/initrd" first/init
mkdir boot-files
(cd first && find . | chroot .. /bin/busybox sh -c 'cd /first && cpio -o -H newc' > ../boot-files/initrd)
cp boot/vmlinuz-* boot-files/vmlinuz
# By BIOS it is booted by syslinux, by UEFI by systemd-boot.
printf 'DEFAULT tiny\nLABEL tiny\nLINUX /vmlinuz\nINITRD /initrd\nAPPEND %s\n' "$append" > boot-files/syslinux.cfg
printf 'title tiny\nlinux /vmlinuz\ninitrd /initrd\noptions %s\n' "$append" > boot-files/tiny.conf

echo 'I: writing the disk' >&2
# syslinux has mtools open the disk as /proc/PID/fd/N. Where an ordinary user builds, /proc shows the processes of another
# namespace, in which PID is somebody else's or nobody's: here these names are links to the disk.
mkdir -p proc
unshare --mount sh -euc 'mount -t tmpfs none proc; exec chroot . /bin/sh -euc "$1"' disk '
  export MTOOLS_SKIP_CHECK=1
  mformat -C -i fat -H 2048 -h 255 -s 63 -T {{$sectors}} -v TINY ::
  mmd -i fat ::/EFI ::/EFI/BOOT ::/loader ::/loader/entries
  mcopy -i fat boot-files/vmlinuz boot-files/initrd boot-files/syslinux.cfg ::/
  mcopy -i fat usr/lib/systemd/boot/efi/{{.Arch.EFILoader}} ::/EFI/BOOT/{{.Arch.EFIDefault}}
  mcopy -i fat boot-files/tiny.conf ::/loader/entries/
{{- if .Arch.PC}}
  sh -euc "mkdir -p /proc/\$\$/fd; for n in 3 4 5 6 7 8 9; do ln -s /fat /proc/\$\$/fd/\$n; done; exec syslinux --install /fat"
{{- end}}
  /sbin/mke2fs -q -F -t ext4 -L root -m 0 -O ^has_journal -E lazy_itable_init=1 -d tree ext4 {{$rootMiB}}M
  truncate -s 1G raw
  printf "label: dos\nstart=2048, size={{$sectors}}, type=ef, bootable\nstart={{$rootSector}}, type=83\n" | /sbin/sfdisk -q raw
'
{{- if .Arch.PC}}
dd if=usr/lib/syslinux/mbr/mbr.bin of=raw bs=440 count=1 conv=notrunc status=none
{{- end}}
dd if=fat of=raw bs=1M seek=1 conv=notrunc,sparse status=none
dd if=ext4 of=raw bs=1M seek={{$rootAtMiB}} conv=notrunc,sparse status=none
# It is not compressed: a boot reads each compressed cluster in pieces, and QEMU unpacks all of it for every piece.
qemu-img convert -f raw -O qcow2 raw disk
