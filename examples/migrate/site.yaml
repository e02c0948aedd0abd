# A container in the format of Intel's ciao.
description: A web server that replies with its host name
vm_type: docker
image_name: ciao-busybox:local
cloud_init: site-command.yaml
requirements:
  vcpus: 1
  mem_mb: 32
disks:
- size: 1
