# Unmounts the paths that are its arguments; the next start mounts them again. QEMU counts a share as
# mounted until watch.py has let go of it too, and has released its lock.
for path; do
  mountpoint -q "$path" || continue
  device=$(mountpoint -d "$path")
  lock=/run/ccloudvm-watch/$device
  umount "$path" || exit 1
  [ ! -e "$lock" ] || flock -w 60 "$lock" true || { echo "the file event agent still holds $path" >&2; exit 1; }
  # QEMU does not know whether virtiofs is still mounted elsewhere, and would unplug it.
  [ ! -e "/sys/class/bdi/$device" ] || sleep 1
  [ ! -e "/sys/class/bdi/$device" ] || { echo "a container or a bind mount still uses $path" >&2; exit 1; }
done
