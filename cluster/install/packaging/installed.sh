#!/bin/sh
# After an installation or upgrade, restart the running daemons. Instances keep running.
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  for daemon in scheduler controller launcher web member; do
    systemctl try-restart "ciao-$daemon.service" 2>/dev/null || true
  done
fi
