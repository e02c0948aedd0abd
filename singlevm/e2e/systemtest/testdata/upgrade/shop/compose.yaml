# web forwards each request to db by name. db serves a named volume, its image's VOLUME (/srv/image) and its root file system.
services:
  web:
    image: box:local
    command: nc -ll -p 80 -e nc db 80
    init: true
    environment: {REVISION: "${WEB:-1}"}
    ports: ["8081:80"]
    depends_on: [db]
  db:
    image: db:local
    command: httpd -f -p 80 -h /srv
    init: true
    environment: {REVISION: "${DB:-1}"}
    volumes: [data:/srv/named]
volumes:
  data:
