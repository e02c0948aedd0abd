#!/bin/sh
# A CGI program: POST stores its body as a row, and every request returns all rows.
set -eu
if [ "$REQUEST_METHOD" = POST ]; then
	note=$(head -c "$CONTENT_LENGTH")
	echo "insert into notes (note) values (:'note')" | psql -q -v ON_ERROR_STOP=1 -v note="$note"
fi
notes=$(psql -qAt -c 'select note from notes order by id')
printf 'Content-Type: text/plain\r\n\r\n%s' "$notes"
