# Runs as root in a new guest that has the dependencies of another checkout. $1 is a function below,
# $2 the project's directory, and $3 the function's argument. The others are the guest_only entries.
set -e
action=$1 dir=$2 argument=$3
shift 3
aside=/var/lib/ccloudvm-aside

# Reports whether a path exists, and no part of it is a link.
plain() { [ -d "$1" ] && [ "$(realpath "$1")" = "$1" ]; }

# Deletes the other checkout's copy, whose top is the argument, except for its dependencies.
set_aside() {
  for name; do
    ! plain "$dir/$name" || { mkdir -p "$(dirname "$aside/$name")"; mv -T "$dir/$name" "$aside/$name"; }
  done
  find "$argument" -xdev -mindepth 1 -delete
  mountpoint -q "$argument" || rmdir "$argument"
}

# Moves the dependencies into the new copy, unless that has files of its own there. The argument is
# true if the directory and the lock files are the same. Otherwise a virtual environment of Python is
# emptied: its scripts have absolute paths, and pip removes no package.
put_back() {
  for name; do
    if plain "$aside/$name" && plain "$(dirname "$dir/$name")" && [ ! -e "$dir/$name" ] && [ ! -L "$dir/$name" ]; then
      mv -T "$aside/$name" "$dir/$name"
    elif ! mountpoint -q "$dir/$name" || ! plain "$dir/$name"; then
      continue # these are the user's files
    fi
    "$argument" || [ ! -e "$dir/$name/pyvenv.cfg" ] || find "$dir/$name" -xdev -mindepth 1 -delete
  done
  rm -rf "$aside"
}

"$action" "$@"
