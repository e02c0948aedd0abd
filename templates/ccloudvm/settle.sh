# Waits for cloud-init's last stage and prints its result file, which is much cheaper than
# `cloud-init status`. If a reboot or shutdown is pending, it happens now and the script never
# returns. A workload's command may have scheduled one, or power_state, which a child of cloud-init
# carries out after cloud-init has exited.
until [ -e /run/cloud-init/result.json ]; do sleep 0.2; done
while grep -qsa -e '--mode=[f]inal' -e '--all-[s]tages' /proc/[0-9]*/cmdline; do sleep 0.2; done
planned=$(sed -n 's/^MODE=//p' /run/systemd/shutdown/scheduled 2> /dev/null)
case $planned in
'') ;;
reboot) sudo -n systemctl reboot; exec sleep 3600;;
*) sudo -n systemctl poweroff; exec sleep 3600;;
esac
[ "$(systemctl is-system-running 2> /dev/null)" != stopping ] || exec sleep 3600
cat /run/cloud-init/result.json
