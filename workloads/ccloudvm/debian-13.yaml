# Debian 13 (trixie): a plain virtual machine with an account for you
#
#   ccloudvm create debian-13
#   ccloudvm connect debian-13
version: 1
inherits: _guest
base_image: debian-13
base_image_name: Debian 13
workload: Debian 13
