# A VM with your own operating system that boots by UEFI, as Windows does. It boots from a volume
# that holds a copy of the image, so its disk outlives the instance.
#
#   ciao create volume system --image tiny --size 1GiB
#   ciao apply -f examples/vm-uefi.yaml --wait
#   ciao logs desktop                              # → starting Boot
#
# `tiny` stands in for your system. Install that in QEMU on your own computer, with the virtio drivers
# for disk and network, which Windows does not include. Upload the disk (`ciao create image windows
# --file windows.qcow2`), name it above (`--image windows`), and raise `requirements`.
workloads:
- name: desktop
  kind: vm
  firmware: uefi
  volumes:
  - volume: system
  requirements: {vcpus: 1, memory_mib: 256}
  stop_grace: 30s

instances:
- {name: desktop, workload: desktop}
