{{- /*
Only for disks that boot by themselves. cloud-init makes the root's partition as large as the disk allows.
The network's DNS knows a tenant's instances by names of
one word, so those are asked of it.
*/ -}}
set -eu
cat > "$1/etc/cloud/cloud.cfg.d/91_boots.cfg" <<'END'
growpart: {mode: growpart, devices: [/]}
cloud_init_modules: [seed_random, bootcmd, write-files, growpart, resizefs, disk_setup, mounts, set_hostname, update_hostname, update_etc_hosts, ca-certs, rsyslog, users-groups, ssh]
END
mkdir -p "$1/etc/systemd/resolved.conf.d"
printf '[Resolve]\nResolveUnicastSingleLabel=yes\n' > "$1/etc/systemd/resolved.conf.d/91-boots.conf"
