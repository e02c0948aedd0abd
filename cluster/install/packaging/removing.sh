#!/bin/sh
# Refuse the removal (dpkg passes "remove", RPM 0) while the machine needs ciao to leave its cluster.
case "$1" in
remove | 0)
  if [ -e /etc/ciao/pki/launcher.pem ]; then
    echo "This machine belongs to a cluster: run \`ciao leave\` first, or \`ciao edge exit\` on an edge." >&2
    exit 1
  fi
  ;;
esac
