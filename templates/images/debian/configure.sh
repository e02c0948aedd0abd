{{- /*
Runs when all packages are installed; $1 is the new root.
*/ -}}
set -eu
echo 'I: configuring the system' >&2
cd "$1"
# cloud-init looks for its seed in one place, and waits for nobody else.
cat > etc/cloud/cloud.cfg.d/90_ccloudvm.cfg <<'END'
datasource_list: [NoCloud, None]
manage_etc_hosts: true
apt: {preserve_sources_list: true}
growpart: {mode: 'off'}
ssh_genkeytypes: [ed25519]
# The modules that a virtual machine can use. Those left out (for boot loaders, for other systems, for printing keys) cost seconds
# under emulation.
cloud_init_modules: [seed_random, bootcmd, write-files, resizefs, disk_setup, mounts, set_hostname, update_hostname, update_etc_hosts, ca-certs, rsyslog, users-groups, ssh]
cloud_config_modules: [ssh-import-id, locale, set-passwords, apt-configure, ntp, timezone, runcmd]
cloud_final_modules: [package-update-upgrade-install, write-files-deferred, scripts-vendor, scripts-per-once, scripts-per-boot, scripts-per-instance, scripts-user, phone-home, final-message, power-state-change]
END
echo 'policy: enabled' > etc/cloud/ds-identify.cfg
echo 'LABEL=root / ext4 defaults,noinit_itable 0 0' > etc/fstab
echo localhost > etc/hostname
ln -sf ../run/systemd/resolve/stub-resolv.conf etc/resolv.conf
# The kernel is booted from outside, so it must stay the one whose modules are here.
chroot . apt-mark hold {{.Arch.Kernel}} $(ls boot | sed -n 's/^vmlinuz-/linux-image-/p') > /dev/null
# Work that a machine of a day does not need, or that would run in the middle of its set-up.
for unit in apt-daily.timer apt-daily-upgrade.timer apt-daily.service apt-daily-upgrade.service dpkg-db-backup.timer \
    e2scrub_all.timer e2scrub_reap.service fstrim.timer man-db.timer logrotate.timer motd-news.timer \
    systemd-pstore.service systemd-machine-id-commit.service getty@tty1.service \
    systemd-network-generator.service modprobe@drm.service; do
  ln -sf /dev/null "etc/systemd/system/$unit"
done
# The profiles that AppArmor's package brings along are of programs that nobody confines here, and compiling them takes as long as
# all else until the network is up. What confines by AppArmor, the Docker Engine above all, loads its own; aa-enforce brings one back.
if [ -d etc/apparmor.d ]; then
  mkdir -p etc/apparmor.d/disable
  for profile in etc/apparmor.d/*; do
    if [ -f "$profile" ]; then ln -sf "/$profile" etc/apparmor.d/disable/; fi
  done
fi
# The kernel patches its scheduler when the first control group gets a share of processor time. An emulating QEMU before 8.1 may keep
# the translation of the half-patched code if another processor runs it just then, which stops the machine for good. A limit that
# limits nothing has it patched before anything else runs, and not when the first container starts.
mkdir -p etc/systemd/system/user.slice.d
printf '[Slice]\nCPUQuota=100000%%\n' > etc/systemd/system/user.slice.d/ccloudvm.conf
mkdir -p etc/systemd/system/systemd-networkd-wait-online.service.d
cat > etc/systemd/system/systemd-networkd-wait-online.service.d/ccloudvm.conf <<'END'
[Service]
ExecStart=
ExecStart=/lib/systemd/systemd-networkd-wait-online --any --ipv4 --timeout=20
END
# An address by DHCP, also where cloud-init is not told or does not run.
# A link that the kernel makes up (bridge, macvlan, veth) has a kind and belongs to whoever made it.
printf '[Match]\nType=ether\nKind=!*\n[Network]\nDHCP=ipv4\n' > etc/systemd/network/90-ccloudvm.network
chroot . systemctl --quiet enable systemd-networkd systemd-resolved ssh
mkdir -p etc/ssh/sshd_config.d
printf 'PasswordAuthentication no\nUseDNS no\nAcceptEnv LANG LC_* COLORTERM\n' > etc/ssh/sshd_config.d/90-ccloudvm.conf
echo 'LANG=C.UTF-8' > etc/default/locale
# What must not be the same in every machine, and what only the build needed.
rm -rf etc/ssh/ssh_host_* var/lib/apt/lists/* var/cache/apt/*.bin var/cache/apt/archives/*.deb var/cache/debconf/*-old \
    var/lib/dpkg/*-old var/log/*.log var/log/apt usr/sbin/policy-rc.d etc/apt/apt.conf.d/99mmdebstrap etc/dpkg/dpkg.cfg.d/99mmdebstrap \
    var/lib/dbus/machine-id
: > etc/machine-id
if [ -e sbin/start-stop-daemon.REAL ]; then mv sbin/start-stop-daemon.REAL sbin/start-stop-daemon; fi
