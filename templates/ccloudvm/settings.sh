# Updates the machine's name in /etc/hosts and its proxy. $1 is the digest of the proxy settings, $2
# is hosts.sh, and the input is proxy.py. If nothing has changed, no other program is started.
name= known= stamp=
{
  read -r name < /proc/sys/kernel/hostname
  read -r known < /var/lib/ccloudvm/hostname
  read -r stamp < /var/lib/ccloudvm/proxy.stamp
} 2> /dev/null
[ "${name%%.*}" = "$known" ] || sudo -n sh -c "$2" < /dev/null || failed=1
[ "$stamp" = "$1" ] || ! command -v python3 > /dev/null || sudo -n python3 -IS - || failed=1
exit "${failed:-0}"
