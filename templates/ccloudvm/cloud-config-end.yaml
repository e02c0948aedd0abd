#cloud-config
# What every instance has after the lists of its workload. As in a plain cloud-config, the status of
# the workload's last command is the status of the script. It calls no function of step.sh, which a
# user's copy of cloud-config.yaml may lack.
runcmd:
- |
  set -- $?
  [ "$1" = 0 ] || echo message @failed "$1" >| {{.Channel}} || true
  echo message @checks >| {{.Channel}} || true
  exit "$1"
