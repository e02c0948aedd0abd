# Makes $2 the login shell of user $1, unless the set-up has chosen another. sshd refuses a user
# whose shell is missing, so the shell must prove first that it runs commands.
shell=$(command -v -- "$2") ||
  { echo "$2 is not installed: add it to the workload's packages"; exit; }
[ "$("$shell" -c 'exec printf %s works' 2> /dev/null < /dev/null | tail -c 5)" = works ] ||
  { echo "$2 does not run commands"; exit; }
case $(getent passwd "$1") in *:/bin/bash) usermod -s "$shell" "$1" > /dev/null ;; esac
status=$?
sync # the disk may now become a layer
exit $status
