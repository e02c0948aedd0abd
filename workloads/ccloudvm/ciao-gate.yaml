# The VM of the release gate: the workload ciao with Ceph, and without a cluster
#
# `make gate` and `bat --vms` start it, and set up the cluster that their tests need.
---
version: 1
inherits: ciao
workload: ciao's release gate
packages:
- ceph-common
- ceph-mon
- ceph-osd
- qemu-block-extra
per_boot:
# Go's runtime sets very short timers, and each interrupt is expensive under emulation. With a slack
# of 4 ms, which new processes inherit, the tests take about 30% less time.
- task: Coalescing timers, if the processor is emulated
  run: '[ "$(systemd-detect-virt)" != qemu ] || for task in /proc/[0-9]*/task/*; do echo 4000000 2>/dev/null >/proc/${task##*/}/timerslack_ns || true; done'
...
---
#cloud-config
write_files:
- path: /usr/local/lib/ciao/make-cluster
  permissions: '0755'
  content: |
    #!/bin/sh
...
