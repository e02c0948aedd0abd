# TestMachineCompose and BenchmarkCompose run this project with the images of bat/programs.
services:
  proxy:
    image: ${NGINX:-ciao-nginx:local}
    ports: ["${PORT:-8080}:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on:
      app: {condition: service_healthy}
    restart: unless-stopped

  app:
    build: app
    init: true
    environment: &database {PGHOST: db, PGUSER: postgres}
    healthcheck:
      test: wget -Y off -qO- http://127.0.0.1:8000/cgi-bin/notes # Docker may set a proxy
      interval: 1s
      retries: 120
    depends_on:
      migrate: {condition: service_completed_successfully}
    restart: unless-stopped

  migrate:
    image: ciao-postgresql:local
    environment: *database
    entrypoint: [psql, -v, ON_ERROR_STOP=1, -f, /migrations/notes.sql]
    volumes: ["./migrations:/migrations:ro"]
    depends_on:
      db: {condition: service_healthy}

  db:
    image: ciao-postgresql:local
    environment: {TZ: "${ZONE:-UTC}"}
    volumes: ["${DATA:-data}:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, psql, -h, 127.0.0.1, -U, postgres, -c, select 1]
      interval: 1s
      retries: 120
    restart: unless-stopped

volumes:
  data:
