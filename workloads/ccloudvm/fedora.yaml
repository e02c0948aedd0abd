# Fedora 45 (untested)
#
# The image and its checksum come from the distribution's site. ciao's tests do not boot it.
version: 1
inherits: _guest
base_image_url: https://download.fedoraproject.org/pub/fedora/linux/releases/45/Cloud/${{.Uname}}/images/Fedora-Cloud-Base-Generic-45-1.4.${{.Uname}}.qcow2
base_image_digest: https://download.fedoraproject.org/pub/fedora/linux/releases/45/Cloud/${{.Uname}}/images/Fedora-Cloud-45-1.4-${{.Uname}}-CHECKSUM
base_image_name: Fedora 45
workload: Fedora 45
vm: {mem_mib: 2048}
