# Unmounts the paths that are its arguments; the next start mounts them again. QEMU counts a share as
# mounted until watch.py has let go of it too, and has released its lock.
for path; do
  mountpoint -q "$path" || continue
  lock=/run/ccloudvm-watch/$(mountpoint -d "$path")
  umount "$path" || exit 1
  [ ! -e "$lock" ] || flock -w 60 "$lock" true || { echo "the file event agent still holds $path" >&2; exit 1; }
done
