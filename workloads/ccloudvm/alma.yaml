# AlmaLinux 10 (untested)
#
# The image and its checksum come from the distribution's site. ciao's tests do not boot it.
version: 1
inherits: _guest
base_image_url: https://repo.almalinux.org/almalinux/10/cloud/${{.Uname}}/images/AlmaLinux-10-GenericCloud-latest.${{.Uname}}.qcow2
base_image_digest: https://repo.almalinux.org/almalinux/10/cloud/${{.Uname}}/images/CHECKSUM
base_image_name: AlmaLinux 10
workload: AlmaLinux 10
vm: {mem_mib: 2048}
