#!/bin/sh
printf 'Content-Type: text/html\r\n\r\nVisits: '
[ "$QUERY_STRING" != add ] || psql -h db -U postgres -qc 'insert into visits values (now())'
psql -h db -U postgres -Atc 'select count(*) from visits'
