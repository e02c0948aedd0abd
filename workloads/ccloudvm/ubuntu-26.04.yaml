# Ubuntu 26.04 (untested)
#
# The image and its checksum come from the distribution's site. ciao's tests do not boot it.
version: 1
inherits: _guest
base_image_url: https://cloud-images.ubuntu.com/releases/resolute/release/ubuntu-26.04-server-cloudimg-${{.Arch}}.img
base_image_digest: https://cloud-images.ubuntu.com/releases/resolute/release/SHA256SUMS
base_image_name: Ubuntu 26.04
workload: Ubuntu 26.04
