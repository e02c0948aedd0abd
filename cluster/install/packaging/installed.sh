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
# singlevm runs copies of the programs.
if [ -e /var/lib/ciao/singlevm/cluster.yaml ]; then
  echo "ciao: the cluster of singlevm still runs its earlier programs; to upgrade it, run: sudo singlevm setup" >&2
fi
for program in ciao singlevm ccloudvm ciao-bat; do
  if [ -e "/usr/local/bin/$program" ] && ! cmp -s "/usr/local/bin/$program" "/usr/bin/$program"; then
    echo "ciao: /usr/local/bin/$program hides the package's program; remove it to use this version" >&2
  fi
done
