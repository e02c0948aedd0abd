# Runs as root when a set-up has succeeded. Deletes the saved shell states, which may hold secrets,
# and prints those of the mount tags in its arguments that the set-up has accessed.
#
# Every 9p request is answered with an interrupt of the share's device, so a share is unused if the
# count is still what _guest.yaml saved after mounting it. In doubt, a share counts as used.
rm -rf /var/lib/cloud/instance/ccloudvm-state /run/ccloudvm-state
interrupts() {
  awk -v device="$1" '
    $0 ~ " " device "([-,]|$)" { found = 1; for (i = 2; $i ~ /^[0-9]+$/; i++) sum += $i }
    END { if (found) print sum + 0; else exit 1 }' "$2"
}
for tag; do
  file=$(grep -lsazxF -e "$tag" /sys/bus/virtio/devices/*/mount_tag)
  device=${file%/*}
  device=${device##*/}
  before=0
  [ ! -e "/run/ccloudvm-mounted-$tag" ] || before=$(interrupts "$device" "/run/ccloudvm-mounted-$tag")
  [ -n "$device" ] && now=$(interrupts "$device" /proc/interrupts) && [ "$now" = "$before" ] || echo "$tag"
done
