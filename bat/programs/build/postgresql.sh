#!/bin/sh
set -eu
export PGDATA="${PGDATA:-/var/lib/postgresql/data}"
mkdir -p "$PGDATA"
if [ "$(id -u)" = 0 ]; then
	chown postgres:postgres "$PGDATA"
	exec /usr/bin/setpriv --reuid postgres --regid postgres --clear-groups "$0" "$@"
fi
chmod 700 "$PGDATA"
if [ ! -s "$PGDATA/PG_VERSION" ]; then
	initdb --username postgres --auth trust --no-locale --no-sync --no-instructions --wal-segsize 1 --data-checksums
	echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
fi
# After a crash, syncfs replaces one fsync for each of a thousand files.
exec postgres -c listen_addresses='*' -c shared_buffers=16MB -c jit=off -c recovery_init_sync_method=syncfs "$@"
