# Takes from a system whose disk is a copy, as root, what the first one was known by. $1 is the
# machine-id of its own. The directories of the host that it mounts are those of the first; ccloudvm
# mounts its own.
for file in /etc/machine-id /var/lib/dbus/machine-id; do
  if [ -f $file ] && read -r id < $file && [ "$id" != "$1" ]; then echo "$1" > $file; fi
done
[ -d "/var/log/journal/$1" ] || [ -d "/run/log/journal/$1" ] || systemctl --no-block restart systemd-journald
rm -f /var/lib/systemd/credential.secret /var/lib/NetworkManager/secret_key /etc/docker/key.json /var/lib/docker/engine-id
head -c 512 /dev/urandom > /var/lib/systemd/random-seed
if grep -q ' 9p ' /etc/fstab; then
  umount -a -t 9p 2> /dev/null
  sed -i '/ 9p /d' /etc/fstab
fi
