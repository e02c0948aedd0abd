{{- /*
Takes out of the boot of the new root $1 what a virtual machine does not need. Each part costs an
emulated one between half a second and twenty.
*/ -}}
set -eu
cd "$1"
# Drivers for parts of QEMU's chipset to which nothing is attached. modprobe still loads them.
printf 'blacklist %s\n' ahci i2c_i801 lpc_ich iTCO_wdt pcspkr psmouse serio_raw sg qemu_fw_cfg \
  cfg80211 powernow_k8 acpi_cpufreq edac_mce_amd amd64_edac > etc/modprobe.d/ccloudvm.conf
mkdir -p etc/systemd/system-generators etc/udev/rules.d
for generator in gpt-auto hibernate-resume system-update run debug integritysetup veritysetup; do
  ln -sf /dev/null "etc/systemd/system-generators/systemd-$generator-generator"
done
for unit in modprobe@efi_pstore modprobe@dm_mod modprobe@loop systemd-firstboot getty-static; do
  ln -sf /dev/null "etc/systemd/system/$unit.service"
done
# Rules for hardware that it never has, which udev would try on each device.
for rules in 60-autosuspend 60-drm 60-evdev 60-fido-id 60-infiniband 60-persistent-alsa \
    60-persistent-input 60-persistent-storage-tape 60-persistent-v4l 60-sensor 66-azure-ephemeral \
    70-camera 70-joystick 70-mouse 70-touchpad 78-sound-card 85-hwclock; do
  ln -sf /dev/null "etc/udev/rules.d/$rules.rules"
done
# cloud-init restarts the SSH server unless it finds this in a file of its own.
echo 'PasswordAuthentication no' > etc/ssh/sshd_config.d/50-cloud-init.conf
{{- if not .Boots}}
# Nobody else is in QEMU's user network, and the seed has the name. A copy that gets another MAC
# address is another client of DHCP by that alone.
mkdir -p etc/systemd/network/10-cloud-init-eth0.network.d
cat > etc/systemd/network/10-cloud-init-eth0.network.d/ccloudvm.conf <<'END'
[Match]
MACAddress=
[Network]
IPv6DuplicateAddressDetection=0
[DHCPv4]
UseHostname=no
ClientIdentifier=mac
END
{{- end}}

# The package's own units are changed, so that an upgrade of cloud-init undoes this.
units=lib/systemd/system
[ ! -e $units/cloud-init-main.service ] || exit 0
mkdir -p usr/local/libexec
printf %s {{shell .Stages}} > usr/local/libexec/cloud-init-stages.py
cat > usr/local/libexec/cloud-init-stage <<'END'
#!/bin/sh
# Has cloud-init-stages.service run a stage of this boot.
pipes=/run/cloud-init-stages
[ -p $pipes/order ] || exec /usr/bin/cloud-init "$@"
exec 3<> $pipes/order
echo "$@" >&3
read -r code < $pipes/answer
exit "${code:-1}"
END
chmod 755 usr/local/libexec/cloud-init-stage
cat > $units/cloud-init-stages.service <<'END'
[Unit]
Description=cloud-init, loaded once for all stages
DefaultDependencies=no
Conflicts=shutdown.target
Before=cloud-init-local.service shutdown.target
[Service]
RuntimeDirectory=cloud-init-stages
RuntimeDirectoryMode=0700
ExecStartPre=/usr/bin/mkfifo /run/cloud-init-stages/order /run/cloud-init-stages/answer
ExecStart=/usr/bin/python3 -u /usr/local/libexec/cloud-init-stages.py --all-stages
# A stage that still waits learns that it has failed.
ExecStopPost=/bin/sh -c 'cd /run/cloud-init-stages; rm -f order; : <> answer'
KillMode=process
TasksMax=infinity
CPUWeight=1000
SyslogIdentifier=cloud-init
StandardOutput=journal+console
END
sed -i 's|^ExecStart=/usr/bin/cloud-init |ExecStart=/usr/local/libexec/cloud-init-stage |' \
  $units/cloud-init-local.service $units/cloud-init.service $units/cloud-config.service \
  $units/cloud-final.service
sed -i '/^\[Unit\]/a Wants=cloud-init-stages.service' $units/cloud-init-local.service
