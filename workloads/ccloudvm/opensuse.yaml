# openSUSE Leap 16.0 (untested)
#
# The image and its checksum come from the distribution's site. ciao's tests do not boot it.
version: 1
inherits: _guest
base_image_url: https://download.opensuse.org/distribution/leap/16.0/appliances/Leap-16.0-Minimal-VM.${{.Uname}}-Cloud.qcow2
base_image_digest: https://download.opensuse.org/distribution/leap/16.0/appliances/Leap-16.0-Minimal-VM.${{.Uname}}-Cloud.qcow2.sha256
base_image_name: openSUSE Leap 16.0
workload: openSUSE Leap 16.0
vm: {mem_mib: 2048, disk_gib: 30}
