# Unmounts shares for good. The arguments are the path of each, and the path as fstab writes it.
while [ $# -gt 0 ]; do
  ! mountpoint -q "$1" || umount "$1" || exit 1
  rest=$(grep -vF " $2 9p " /etc/fstab); printf '%s\n' "$rest" > /etc/fstab
  shift 2
done
