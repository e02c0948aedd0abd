# Makes a guest one of its own, as root, that goes on from the memory of another. Where a copy
# boots, cloud-init does this. The arguments are the name, the machine-id, the MAC address, the
# instance's id, the time, the public SSH key and the script identity.sh. The private key is the
# standard input. ccloudvm waits for /run/awake.
#
# An emulator has to translate each program anew here. So there are few, in two rows side by side.
set -e
trap '' HUP PIPE # the connection by which this came may end with the old address
name=$1 mac=$3 instance=$4
key=
while read -r line; do key="$key$line
"; done # before the network goes
echo "$name" > /etc/hostname
echo "$name" > /proc/sys/kernel/hostname
echo "$2" > /etc/machine-id

network() {
  while read -r link destination rest; do [ "$destination" != 00000000 ] || break; done < /proc/net/route
  link=${link:-eth0}
  read -r old < "/sys/class/net/$link/address"
  set --
  for file in /etc/systemd/network/* /run/systemd/network/* /etc/netplan/* /etc/NetworkManager/system-connections/*; do
    [ ! -f "$file" ] || [ -L "$file" ] || set -- "$@" "$file"
  done
  sed -i "s/$old/$mac/I; s/^127\.0\.1\.1[[:space:]].*/127.0.1.1 $name/" /etc/hosts "$@"
  # Most clients of DHCP go by the machine-id, and remember the old one.
  manager=NetworkManager
  [ ! -e /run/systemd/netif/state ] || manager=systemd-networkd
  if [ -e "/etc/systemd/network/10-cloud-init-$link.network.d/ccloudvm.conf" ] &&
    grep -qs '^CLIENTID=01' /run/systemd/netif/leases/*; then manager=; fi
  printf "link set $link %s\n" down "address $mac" up | ip -batch -
  [ -z "$manager" ] || ! systemctl -q is-active "$manager" || systemctl restart "$manager"
}

# What the kernel and the firmware said when the other one booted, until this one does.
firmware() {
  echo "$instance" > /run/instance-id
  mount --bind /run/instance-id /proc/sys/kernel/random/boot_id
  mount --bind /run/instance-id /sys/class/dmi/id/product_uuid
}
{
  network
  firmware
  tries=0 # a guest may have no way out but a proxy
  until grep -q "^$link" /proc/net/route; do [ $((tries += 1)) -lt 1200 ]; sleep 0.05; done
} &

# cloud-init needs Python, so it is there.
printf %s "$key" | python3 -IS -c '
import fcntl, posix, sys, time
instance, now, public = sys.argv[1:]
key = sys.stdin.buffer.read()
time.clock_settime(time.CLOCK_REALTIME, float(now))

def write(path: str, content: bytes, mode: int = 0o644) -> int:
    file = posix.open(path, posix.O_WRONLY | posix.O_CREAT | posix.O_TRUNC, mode)
    posix.write(file, content)
    return file

# All who go on from one memory draw the same random numbers, until the kernel takes in something
# new (random(4), RNDRESEEDCRNG).
fcntl.ioctl(write("/dev/urandom", key), 0x5207)
posix.chdir("/etc/ssh")
for name in posix.listdir():
    if name.startswith("ssh_host_"):
        posix.unlink(name)
write("ssh_host_ed25519_key", key, 0o600)
write("ssh_host_ed25519_key.pub", public.encode() + b"\n")
# cloud-init takes the next boot for one of the same machine.
posix.chdir("/var/lib/cloud")
posix.rename(posix.readlink("instance"), "instances/" + instance)
posix.unlink("instance")
posix.symlink("/var/lib/cloud/instances/" + instance, "instance")
write("data/instance-id", instance.encode() + b"\n")
posix._exit(0)
' "$instance" "$5" "$6"
if [ -s /run/sshd.pid ] && read -r server < /run/sshd.pid; then
  kill -HUP "$server"
else
  systemctl reload ssh 2> /dev/null || systemctl reload sshd
fi
(script=$7; set +e -- "$2"; eval "$script")
wait $!
: > /run/awake
