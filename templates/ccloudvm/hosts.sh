#!/bin/sh
# Keeps the machine's own name in /etc/hosts, and changes nothing else there. Runs as root at every
# boot and after a rename. While the name is unchanged it starts no other program.
state=/var/lib/ccloudvm/hostname
read -r name < /proc/sys/kernel/hostname
name=${name%%.*} old=
[ ! -e $state ] || read -r old < $state
[ "$old" != "$name" ] || exit 0
set -ef
umask 022
fqdn=
[ ! -e /var/lib/cloud/data/set-hostname ] || while IFS=' ":,' read -r _ key value _; do
  [ "$key" != fqdn ] || [ "${value%.*}" = "$value" ] || fqdn="$value "
done < /var/lib/cloud/data/set-hostname
text= found= generated=
[ ! -e /etc/hosts ] || while IFS= read -r line || [ -n "$line" ]; do
  # shellcheck disable=SC2086
  set -- $line
  case $line in \#*manage_etc_hosts*) generated=1 ;; esac
  if [ "${1-}" = 127.0.1.1 ] && [ -z "$found" ]; then
    # In machines of earlier releases, cloud-init wrote the file and its first such line.
    [ -n "$old" ] || [ -z "$generated" ] || old=${3-${2-}}
    renamed=
    for word; do
      [ "$word" != "$old" ] || word=$name
      [ "$word" != "$name" ] || found=1
      renamed="$renamed $word"
    done
    [ "$renamed" = " $*" ] || line=${renamed# }
  fi
  text="$text$line
"
done < /etc/hosts
[ -n "$found" ] || text="${text}127.0.1.1 $fqdn$name
"
printf %s "$text" > /etc/hosts.$$
mv -f /etc/hosts.$$ /etc/hosts
[ -d ${state%/*} ] || mkdir -p ${state%/*}
echo "$name" > $state
