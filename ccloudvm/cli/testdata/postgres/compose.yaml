services:
  db:
    build: image
    # Like the official image, it takes over the directory and then drops its privileges.
    command:
    - sh
    - -ec
    - |
      chown 999 /data; chmod 700 /data
      [ -e /data/PG_VERSION ] || su postgres -c '/opt/bin/initdb -N /data; echo host all all all trust >> /data/pg_hba.conf'
      exec su postgres -c 'exec /opt/bin/postgres -D /data -h "*"'
    healthcheck: {test: psql -U postgres -c select, interval: 10s, retries: 100}
    stop_signal: SIGINT
    volumes: ["./data:/data"]
  migrate:
    build: image
    command: psql -h db -U postgres -c 'create table if not exists visits (at date)'
    depends_on: {db: {condition: service_healthy}}
  web:
    build: image
    command: httpd -f -v -p 8000 -h /site
    ports: ["80:8000"]
    stop_signal: SIGKILL
    volumes: [".:/site"]
