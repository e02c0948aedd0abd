# Docker Engine with compose and buildx, on Debian 13
#
#   ccloudvm create docker --mount .
#   ccloudvm run docker -- docker compose up -d
version: 1
inherits: debian-13
workload: Docker
packages:
- apparmor
- ca-certificates
- docker-buildx
- docker-cli
- docker-compose
- docker.io
- git
- iptables
vm:
  mem_mib: 2048
  cpus: 2
  disk_gib: 30
---
#cloud-config
runcmd:
- usermod -aG docker ${{.User}}
- ${{beginTask . "Docker Engine answers"}}
- timeout 300 sh -c 'until docker info; do sleep 1; done' > /dev/null 2>&1
- ${{endTaskCheck .}}
