# Runs as root when a set-up has succeeded. Deletes the saved shell states, which may hold secrets,
# and prints those of the mount tags in its arguments that the set-up has accessed.
#
# Every request is answered with an interrupt of the share's device, so a share is unused if the
# count is still what _guest.yaml saved after mounting it. In doubt, a share counts as used.
rm -rf /var/lib/cloud/instance/ccloudvm-state /run/ccloudvm-state
interrupts() {
  awk -v device="$1" '
    $0 ~ " " device "([-,]|$)" { found = 1; for (i = 2; $i ~ /^[0-9]+$/; i++) sum += $i }
    END { if (found) print sum + 0; else exit 1 }' "$2"
}
# Prints a file in the sysfs directory of each device that may have the tag. Before Linux 6.9, that
# is every virtiofs device (virtio ID 26).
candidates() {
  grep -lsazxF -e "$1" /sys/bus/virtio/devices/*/mount_tag && return
  file=$(grep -lsxF -e "$1" /sys/fs/virtiofs/*/tag) && readlink -f "${file%/*}/device/device" && return
  grep -lsx 0x001a /sys/bus/virtio/devices/*/device
}
unused() {
  files=$(candidates "$1") || return
  for file in $files; do
    device=${file%/*}
    device=${device##*/}
    before=0
    [ ! -e "/run/ccloudvm-mounted-$1" ] || before=$(interrupts "$device" "/run/ccloudvm-mounted-$1")
    now=$(interrupts "$device" /proc/interrupts) && [ "$now" = "$before" ] || return
  done
}
for tag; do unused "$tag" || echo "$tag"; done
