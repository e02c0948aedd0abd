# Runs in the guest as root, and joins networks that it does not have yet. The arguments are five for each: the hardware address of its
# device, the machine's addresses, the server that knows the names of the others, and their domain.
set -e
while [ $# -gt 0 ]; do
  if ! ip address | grep -qF " $2 "; then
    device=
    for link in /sys/class/net/*; do # a bridge may have taken the address over, but is no hardware
      if [ -e "$link/device" ] && [ "$(cat "$link/address")" = "$1" ]; then device=${link##*/}; fi
    done
    [ -n "$device" ] || { echo "there is no device $1" >&2; exit 1; }
    if systemctl is-active --quiet systemd-networkd 2> /dev/null; then
      printf '[Match]\nMACAddress=%s\nKind=!*\n[Link]\nRequiredForOnline=no\n[Network]\nAddress=%s\nAddress=%s\nDNS=%s\nDomains=%s\n' \
        "$1" "$2" "$3" "$4" "$5" > "/etc/systemd/network/80-ccloudvm-$5.network"
      networkctl reload
      for _ in $(seq 100); do # for who asks for a name at once
        if ip address | grep -qF " $2 " && { ! command -v resolvectl || resolvectl dns "$device" | grep -F " $4"; } > /dev/null; then break; fi
        sleep 0.2
      done
    else # which lasts until the next reboot
      ! command -v nmcli > /dev/null || nmcli device set "$device" managed no
      ip link set "$device" up
      ip address replace "$2" dev "$device"
      ip address replace "$3" dev "$device"
      if command -v resolvectl > /dev/null; then
        resolvectl dns "$device" "$4"
        resolvectl domain "$device" "$5"
      else # it comes first, because the others refuse these names, and not those of others
        { echo "nameserver $4"; cat /etc/resolv.conf; } > /run/resolv.conf
        cat /run/resolv.conf > /etc/resolv.conf
      fi
    fi
  fi
  shift 5
done
