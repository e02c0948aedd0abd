#cloud-config
# What every instance has after the lists of its workload. As in a plain cloud-config, the status of
# the workload's last command is the status of the script.
runcmd:
- |
  set -- $?
  [ "$1" = 0 ] || ccloudvm_tell @failed "$1"
  ccloudvm_tell @checks
  exit "$1"
