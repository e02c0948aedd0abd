# TestMachineIngress runs this project with the images of bat/programs. It has nothing of ciao's.
services:
  proxy:
    image: ciao-nginx:local
    ports: ["80:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    networks: [front]
    depends_on:
      app: {condition: service_healthy}
    restart: unless-stopped

  app:
    image: ciao-postgresql:local
    entrypoint: [httpd, -f, -p, "8000", -h, /srv]
    init: true
    environment: {PGHOST: db, PGUSER: postgres}
    volumes: ["./cgi-bin:/srv/cgi-bin:ro"]
    networks: [front, back]
    depends_on:
      db: {condition: service_healthy}
    healthcheck:
      test: [CMD, psql, -c, select 1]
      interval: 1s
      retries: 120
    restart: unless-stopped

  db:
    image: ciao-postgresql:local
    volumes: ["data:/var/lib/postgresql/data"]
    networks: [back]
    healthcheck:
      test: [CMD, psql, -h, 127.0.0.1, -U, postgres, -c, select 1]
      interval: 1s
      retries: 120
    restart: unless-stopped

networks:
  front:
  back: {internal: true}

volumes:
  data:
