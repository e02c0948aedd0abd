# Prints the script that cloud-init made of the workload's commands, unless cloud-init logged that
# it succeeded. With a non-empty argument it prints the script in any case.
[ -n "$1" ] || ! grep -qs 'finish: modules-final/config-scripts.user: SUCCESS: .* ran successfully' /var/log/cloud-init.log || exit 0
exec cat /var/lib/cloud/instance/scripts/runcmd
