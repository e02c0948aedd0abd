# Rootless Podman, on Debian 13
#
#   ccloudvm create podman --mount .
#   ccloudvm run podman -- podman run --rm docker.io/library/alpine uname -a
version: 1
inherits: debian-13
workload: Podman
packages:
- aardvark-dns
- buildah
- ca-certificates
- catatonit
- dbus-user-session
- git
- iptables
- nftables
- passt
- podman
- podman-compose
- uidmap
vm:
  mem_mib: 2048
  cpus: 2
  disk_gib: 30
---
#cloud-config
runcmd:
# The user's own service manager runs without a login, so containers keep running after you log out.
- loginctl enable-linger ${{.User}} && systemctl start user@${{.UID}}
- ${{beginTask . "Podman answers"}}
- sudo -iu ${{.User}} env XDG_RUNTIME_DIR=/run/user/${{.UID}} podman info > /dev/null
- ${{endTaskCheck .}}
