# Debian 12 (bookworm): a plain virtual machine with an account for you
#
#   ccloudvm create debian-12
#   ccloudvm connect debian-12
version: 1
inherits: _guest
base_image: debian-12
base_image_name: Debian 12
workload: Debian 12
