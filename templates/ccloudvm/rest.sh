# Runs the remaining commands of a set-up, read from standard input, as cloud-init would: without
# input, and with their output in its log and on the console. $1 is the address of the host's
# download cache. $2 is the number of the first command; the script restores the state that step.sh
# saved before it, or before the nearest earlier one.
umask 077
[ ! -e /usr/local/bin/ccloudvm-get ] || sed -i "s|http://10.0.2.2:[0-9]*/[A-Z0-9]*?url=|$1?url=|" /usr/local/bin/ccloudvm-get
cat > /run/ccloudvm-rest
: > /run/ccloudvm-state
n=$2
set --
while [ "$n" -ge 0 ]; do
  if [ -s "/var/lib/cloud/instance/ccloudvm-state/$n" ]; then
    cat "/var/lib/cloud/instance/ccloudvm-state/$n" > /run/ccloudvm-state
    set -- env -i "PATH=$PATH" # nothing of this login is added to the saved environment
    break
  fi
  n=$((n - 1))
done
umask 022
cd / || exit
{ "$@" sh /run/ccloudvm-rest < /dev/null 2>&1; echo $? > /run/ccloudvm-status; } | tee -a /var/log/cloud-init-output.log > /dev/console
read -r status < /run/ccloudvm-status
# A shutdown kills the script. Otherwise its status, which may be as high (git: 128), is the output.
[ "$status" -lt 128 ] || [ "$(systemctl is-system-running)" != stopping ] || exit "$status"
echo "$status"
