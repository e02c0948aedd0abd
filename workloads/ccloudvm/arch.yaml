# Arch Linux (untested)
#
# The image and its checksum come from the distribution's site. ciao's tests do not boot it.
version: 1
inherits: _guest
base_image_url: https://geo.mirror.pkgbuild.com/images/latest/Arch-Linux-x86_64-cloudimg.qcow2
base_image_digest: https://geo.mirror.pkgbuild.com/images/latest/Arch-Linux-x86_64-cloudimg.qcow2.SHA256
base_image_name: Arch Linux
workload: Arch Linux
vm: {mem_mib: 2048, arch: amd64} # Arch Linux has no other
