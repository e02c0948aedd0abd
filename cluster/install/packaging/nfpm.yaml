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
  `ciao init` starts a cluster, and `ciao join` adds machines to it.
  singlevm sets up a cluster on one machine, ccloudvm creates development VMs,
  and ciao-bat runs the acceptance tests.

# Modes are explicit, so that the builder's umask has no effect.
contents:
  - {src: '${BIN}/ciao', dst: /usr/bin/ciao, expand: true, file_info: &program {mode: 0755}}
  - {src: '${BIN}/singlevm', dst: /usr/bin/singlevm, expand: true, file_info: *program}
  - {src: '${BIN}/ccloudvm', dst: /usr/bin/ccloudvm, expand: true, file_info: *program}
  # Fedora's bat and Debian's bacula-console-qt own the name bat.
  - {src: '${BIN}/bat', dst: /usr/bin/ciao-bat, expand: true, file_info: *program}
  - {src: bin/share/man/man1/*, dst: /usr/share/man/man1/, file_info: &text {mode: 0644}}
  - {src: bin/share/doc/ciao/*, dst: /usr/share/doc/ciao/, file_info: *text}
  - {src: bin/share/examples, dst: /usr/share/doc/ciao/examples, type: tree}
  - {src: bin/completions/bash/*, dst: /usr/share/bash-completion/completions/, file_info: *text}
  - {src: bin/completions/zsh/*, dst: /usr/share/zsh/vendor-completions/, packager: deb, file_info: *text}
  - {src: bin/completions/zsh/*, dst: /usr/share/zsh/site-functions/, packager: rpm, file_info: *text}
  - {src: bin/completions/fish/*, dst: /usr/share/fish/vendor_completions.d/, file_info: *text}

rpm:
  buildhost: localhost

scripts:
  postinstall: cluster/install/packaging/installed.sh
  preremove: cluster/install/packaging/removing.sh

# Do not depend on runc: Docker brings it, and the copy in docker-ce conflicts with the package.
overrides:
  deb:
    depends: [docker.io | docker-ce, dnsmasq-base, nftables, iptables, tini | docker-ce, restic, ca-certificates]
    recommends: ['${DEB_QEMU}', qemu-utils, '${DEB_UEFI}', apparmor, busybox-static, iproute2, iputils-ping,
      openssh-client, mmdebstrap, debian-archive-keyring, e2fsprogs, uidmap, xz-utils, wireguard-go,
      docker-buildx | docker-ce, acl]
    # For volumes in Ceph, with qemu-utils and e2fsprogs. qemu-storage-daemon is in qemu-utils or
    # qemu-system-common, depending on the release.
    suggests: [ceph-common, qemu-block-extra, qemu-system-common]
  rpm:
    depends: [/bin/sh, (moby-engine or docker-ce), dnsmasq, nftables, iptables-nft, (tini-static or docker-ce)]
    recommends: ['${RPM_QEMU}', qemu-img, '${RPM_UEFI}', busybox, iproute, iputils,
      openssh-clients, mmdebstrap, debian-keyring, e2fsprogs, shadow-utils, xz, restic, ca-certificates,
      (docker-buildx if moby-engine), acl]
    suggests: [ceph-common, qemu-block-rbd]
