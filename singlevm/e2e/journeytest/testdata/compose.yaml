services:
  proxy:
    image: ${REGISTRY}/nginx:1
    ports: ["${PORT}:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on:
      app: {condition: service_healthy}
    restart: unless-stopped

  app:
    image: ${REGISTRY}/notes:1
    init: true
    environment: {PGHOST: db, PGUSER: postgres}
    healthcheck:
      test: wget -Y off -qO- http://127.0.0.1:8000/cgi-bin/notes
      interval: 1s
      retries: 120
    deploy:
      update_config: {failure_action: pause}
    depends_on:
      db: {condition: service_healthy}
    restart: unless-stopped

  db:
    image: ${REGISTRY}/postgresql:15
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1]
      interval: 1s
      retries: 120
    restart: unless-stopped

volumes:
  data:
