# What all development VMs of ccloudvm have. It is no machine itself: the others inherit from it.
#
# It carries the caller's proxy settings into the environment and to the package manager, installs the packages that a workload lists
# and the image does not hold already, and mounts what is shared with the host.
---
version: 1
vm:
  mem_mib: 1024
  cpus: 1
  disk_gib: 16
---
#cloud-config
${{- with proxyEnv . 4}}
write_files:
- path: /etc/environment
  append: true
  content: |
${{.}}
- path: /etc/sudoers.d/ccloudvm-proxies
  permissions: '0440'
  content: |
    Defaults env_keep += "http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY"
${{- end}}

${{- if or .HTTPProxy .HTTPSProxy}}
apt:
${{- with .HTTPProxy}}
  http_proxy: "${{.}}"
${{- end}}
${{- with .HTTPSProxy}}
  https_proxy: "${{.}}"
${{- end}}
# dnf, zypper and pacman have it from the environment of the services.
bootcmd:
- command -v apt-get > /dev/null || systemctl set-environment ${{proxyVars .}}
${{- end}}

package_upgrade: ${{.PackageUpgrade}}
${{- with .Packages}}
package_update: true
packages:
${{- range .}}
- ${{.}}
${{- end}}
${{- end}}

runcmd:
- grep -q " $(hostname)$" /etc/hosts || echo "127.0.1.1 $(hostname)" >> /etc/hosts
${{- with .Packages}}
- ${{beginTask $ "Packages are installed"}}
- set --${{range .}} ${{.}}${{end}}; { if command -v dpkg; then dpkg -s "$@"; elif command -v rpm; then rpm -q --whatprovides "$@"; else pacman -Q "$@"; fi; } > /dev/null || { grep '^E:' /var/log/cloud-init-output.log; false; }
- ${{endTaskCheck $}}
${{- end}}
${{- range .Mounts}}
- ${{beginTask $ (printf "Mounting %s" .Path)}}
# The interrupt counts show later whether the set-up accessed the mount. ccloudvm adds it to /etc/fstab
# afterwards, because every `systemctl daemon-reload` would access it.
- mkdir -p ${{.Path}} && { grep -qF "${{.Tag}} ${{.Path}} " /proc/mounts || mount -t ${{.Type}} -o ${{.Options}} ${{.Tag}} ${{.Path}}; } && cat /proc/interrupts > /run/ccloudvm-mounted-${{.Tag}}
- ${{endTaskCheck $}}
${{- end}}
