# A web service in two containers, with a database whose files are on a volume. The database is
# reachable by name inside the tenant's network only. The web service is also published.
#
#   ciao create volume notes --size 1GiB
#   ciao apply -f examples/web-database.yaml --wait
#   ciao exec web-1 -- wget -qO- "http://localhost/cgi-bin/note?hello"
#   ciao exec web-2 -- wget -qO- http://localhost/cgi-bin/note            # → hello
#
# The notes outlive the database's instance:
#
#   ciao delete instance db --wait
#   ciao apply -f examples/web-database.yaml --wait
#   ciao exec web-1 -- wget -qO- http://localhost/cgi-bin/note            # → hello
#
# This database is a few lines of shell, so that the example needs no registry. For PostgreSQL give
# the workload `notes` `image: postgres:17`, its `environment` (POSTGRES_PASSWORD), `memory_mib: 256`
# and the target /var/lib/postgresql/data, and leave out `command`. Your own web service then takes the
# place of `notebook`.
workloads:
- name: notes
  kind: container
  image: ciao-busybox:local
  command:
  - sh
  - -c
  - |
    mkdir -p /www/cgi-bin
    cat > /www/cgi-bin/notes <<'END'
    #!/bin/sh
    printf 'Content-Type: text/plain\r\n\r\n'
    [ -z "$QUERY_STRING" ] || echo "$QUERY_STRING" >> /data/notes
    cat /data/notes
    END
    chmod +x /www/cgi-bin/notes
    exec httpd -f -h /www
  requirements: {vcpus: 0.25, memory_mib: 32}
  volumes:
  - {volume: notes, target: /data}
  stop_grace: 1s

- name: notebook
  kind: container
  image: ciao-busybox:local
  environment: {DATABASE: db}
  command:
  - sh
  - -c
  - |
    mkdir -p /www/cgi-bin
    cat > /www/cgi-bin/note <<'END'
    #!/bin/sh
    printf 'Content-Type: text/plain\r\n\r\n'
    exec wget -qO- "http://$DATABASE/cgi-bin/notes?$QUERY_STRING"
    END
    chmod +x /www/cgi-bin/note
    exec httpd -f -h /www
  requirements: {vcpus: 0.25, memory_mib: 32}
  ports:
  - port: 80
  on_exit: restart
  stop_grace: 1s

instances:
- {name: db, workload: notes}
- {name: web, workload: notebook, count: 2}
