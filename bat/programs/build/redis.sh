#!/bin/sh
set -eu
if [ "$(id -u)" = 0 ]; then
	chown redis:redis /data
	exec /usr/bin/setpriv --reuid redis --regid redis --clear-groups "$0" "$@"
fi
exec redis-server --dir /data --protected-mode no --appendonly yes --appendfsync always "$@"
