#!/bin/sh
set -eu
if [ "$(id -u)" = 0 ]; then
	chown app:app /srv/files
	exec /usr/bin/setpriv --reuid app --regid app --clear-groups "$0" "$@"
fi
exec java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 "$@" -cp /opt/app FileServer /srv/files
