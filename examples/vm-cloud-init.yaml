# A VM that cloud-init configures at its first boot: it writes a file, runs a command, and creates a
# user with your SSH key.
#
#   ssh-keygen -q -t ed25519 -N '' -f ./key
#   ciao apply -f examples/vm-cloud-init.yaml
#   ciao create instance guest --name guest-1 --ssh-key ./key.pub --wait
#   ciao logs guest-1                              # → hello from guest-1
#   ciao show instance guest-1 -f '{{with .ssh}}ssh -i key -p {{.port}} {{.user}}@{{.host}}{{end}}'
#
# `tiny` is a small Debian that `singlevm setup` provides. For a full Debian 12, set `image:
# debian-12` (`singlevm setup --full`) and `memory_mib: 512`; it can install `packages`, too.
workloads:
- name: guest
  kind: vm
  image: tiny
  cloud_init: |
    #cloud-config
    user: ciao
    write_files:
    - path: /etc/greeting
      content: hello
    runcmd:
    - echo "$(cat /etc/greeting) from $(hostname)" > /dev/console
  requirements: {vcpus: 1, memory_mib: 256}
  stop_grace: 10s
