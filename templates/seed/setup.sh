#!/bin/sh
# Gives a virtual machine of a cluster its workload's secrets, files and environment. It is the
# vendor data of the seed, and runs as root early in every boot. The node appends calls of these
# functions, with all text in base64.
umask 022
state=/var/lib/ciao-setup

decode() { echo "$1" | base64 -d; }

failed() { echo "ciao: $1" | tee /dev/console >&2; }

# begin STAMP: the stamp stands for the instance and its configuration. The state has the stamp and
# the numbers of the steps that have succeeded, so one that fails does not make the others repeat.
begin() {
  step=0 saved=$(cat $state 2>/dev/null)
  progress=$saved
  [ "${saved%% *}" = "$1" ] || progress=$1
}

# next_step fails if the step has succeeded in an earlier boot.
next_step() {
  step=$((step + 1))
  case "$progress " in *" $step "*) return 1 ;; esac
}

finish() {
  [ "$progress" != "$saved" ] || return 0
  sync
  mkdir -p "${state%/*}" && echo "$progress" >$state.new && sync && mv -f $state.new $state
}

# unpack_secrets SERIAL
unpack_secrets() {
  ! grep -q '^ciao-secrets /run/secrets tmpfs ro' /proc/mounts || return 0
  for disk in /sys/block/vd*; do
    [ "$(cat "$disk/serial")" = "$(decode "$1")" ] || continue
    mkdir -p /run/secrets &&
      mount -t tmpfs -o mode=755,nosuid,nodev,noexec ciao-secrets /run/secrets &&
      tar -x -m -f "/dev/${disk##*/}" -C /run/secrets &&
      mount -o remount,ro /run/secrets && return
  done
  failed "cannot unpack the secrets into /run/secrets"
}

# put_file PATH MODE CONTENT: changes that were made in the guest survive later boots.
put_file() {
  path=$(decode "$1")
  if next_step; then mark=" $step"; elif [ -e "$path" ]; then return; else mark=; fi
  new=${path%/*}/.ciao-new
  [ ! -d "$path" ] && mkdir -p "${path%/*}/" && rm -f "$new" &&
    (umask 077 && decode "$3" >"$new") && chmod "$2" "$new" && mv -f "$new" "$path" &&
    progress=$progress$mark && return
  failed "cannot write the file $path"
}

# put_environment LINES: replaces our own block, and keeps the other lines.
put_environment() {
  next_step || return 0
  path=/etc/environment
  {
    [ ! -e $path ] || awk '/^# begin ciao$/ {ours = 1} !ours {print} /^# end ciao$/ {ours = 0}' $path
    echo '# begin ciao' && decode "$1" && echo '# end ciao'
  } >$path.ciao-new && mv -f $path.ciao-new $path && progress="$progress $step" && return
  failed "cannot write $path"
}
