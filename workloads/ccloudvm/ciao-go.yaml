# The workload ciao, with Go and gcc to build in the guest
#
#   ccloudvm create ciao-go --name ciao
#   ccloudvm run ciao -- make build
#
# The host's Go is mounted read-only at /usr/local/go, so both sides have the same version. If the
# host has none that can be mounted, the guest gets Debian's, which is too old to build ciao.
---
${{- $goroot := .GoRoot}}
version: 1
inherits: ciao
workload: ciao with Go
packages:
- gcc
- libc6-dev
${{- if $goroot}}
cache_ignore: [goroot]
vm:
  mounts:
  - {tag: goroot, path: ${{printf "%q" $goroot}}, guest_path: /usr/local/go, read_only: true}
${{- else}}
- golang-go
${{- end}}
per_instance:
- task: Go is installed
  run: go version
...
---
#cloud-config
${{- with .MountPath "goroot"}}
runcmd:
- ln -s ${{.}}/bin/go ${{.}}/bin/gofmt /usr/local/bin/
${{- end}}
...
