#!/bin/sh
# After an installation or upgrade, restart the running daemons. Instances keep running.
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  for daemon in scheduler controller launcher web member; do
    # Only a store in memory has this file, and a restart would delete all its instances.
    if [ "$daemon" = controller ] && [ -e /var/lib/ciao/controller/nodes.json ]; then
      echo "ciao: the controller was not restarted, because its store is in memory;" \
        "to discard the store, run: sudo ciao stop controller && sudo ciao init" >&2
      continue
    fi
    systemctl try-restart "ciao-$daemon.service" 2>/dev/null || true
  done
fi
