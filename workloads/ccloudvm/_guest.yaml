# The common base of ccloudvm's workloads. It cannot be created by itself.
#
# It installs those of the workload's packages that the image lacks, and mounts the host's directories.
---
version: 1
vm:
  mem_mib: 1024
  cpus: 1
  disk_gib: 16
---
#cloud-config
package_upgrade: ${{.PackageUpgrade}}
${{- with .Packages}}
package_update: true
packages:
${{- range .}}
- ${{.}}
${{- end}}
${{- end}}

runcmd:
${{- with .Packages}}
- ${{beginTask $ "Packages are installed"}}
- set --${{range .}} ${{.}}${{end}}; { if command -v dpkg; then dpkg -s "$@"; elif command -v rpm; then rpm -q --whatprovides "$@"; else pacman -Q "$@"; fi; } > /dev/null || { grep '^E:' /var/log/cloud-init-output.log; false; }
- ${{endTaskCheck $}}
${{- end}}
${{- range .Mounts}}
- ${{beginTask $ (printf "Mounting %s" .Path)}}
# The interrupt counts show later whether the set-up accessed the mount. ccloudvm adds it to /etc/fstab
# afterwards, because every `systemctl daemon-reload` would access it. stat waits for virtiofs to start.
- mkdir -p ${{.Path}} && { grep -qF "${{.Tag}} ${{.Path}} " /proc/mounts || mount -t ${{.Type}} -o ${{.Options}} ${{.Tag}} ${{.Path}}; } && ${{if eq .Type "virtiofs"}}stat -f ${{.Path}} > /dev/null && ${{end}}cat /proc/interrupts > /run/ccloudvm-mounted-${{.Tag}}
- ${{endTaskCheck $}}
${{- end}}
