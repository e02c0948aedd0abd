# What `make packages` puts into the .deb and the .rpm (https://nfpm.goreleaser.com/configuration).
name: ciao
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: admin
maintainer: ciao developers <ciao@users.noreply.github.com>
homepage: https://github.com/ciaocloud/ciao
license: Apache-2.0
description: |
  private cloud for virtual machines, containers and processes
  ciao runs them for many tenants, each on its own isolated network.
  `ciao init` makes a machine the first one of a cluster, and `ciao join` adds others.

contents:
  - {src: bin/ciao, dst: /usr/bin/ciao}
  - {src: bin/singlevm, dst: /usr/bin/singlevm}
  - {src: bin/completion.bash, dst: /usr/share/bash-completion/completions/ciao}
  - {src: bin/completion.zsh, dst: /usr/share/zsh/vendor-completions/_ciao, packager: deb}
  - {src: bin/completion.zsh, dst: /usr/share/zsh/site-functions/_ciao, packager: rpm}
  - {src: bin/completion.fish, dst: /usr/share/fish/vendor_completions.d/ciao.fish}

scripts:
  postinstall: cluster/install/packaging/installed.sh
  preremove: cluster/install/packaging/removing.sh

# Docker brings runc. Never depend on that: docker-ce has one of its own, which conflicts.
overrides:
  deb:
    depends: [docker.io | docker-ce, dnsmasq-base, nftables, iptables, tini | docker-ce]
    recommends: [qemu-system-x86, qemu-utils, apparmor, busybox-static]
  rpm:
    depends: [/bin/sh, (moby-engine or docker-ce), dnsmasq, nftables, iptables-nft, (tini-static or docker-ce)]
    recommends: [qemu-system-x86-core, qemu-img, busybox]
