name: shop
services:
  web:
    image: ciao-nginx:local
    restart: always
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [app]
    deploy: {replicas: 2}
    x-ciao: {routes: [{host: shop.test, port: 80, certificate: none}]}
  app:
    image: drill-app:local
    restart: always
    init: true
    environment: {APP_VERSION: "${VERSION:-1}"}
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/version"], interval: 5s}
    deploy: {replicas: 2}
  about: # stateless, and without a second replica that could hide its loss
    image: drill-app:local
    command: [/drill-app, about]
    restart: always
    init: true
    x-ciao: {routes: [{host: shop.test, path: /about, port: 8000, certificate: none}]}
  db:
    image: ciao-postgresql:local
    restart: always
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, pg_isready, -U, postgres], interval: 5s, start_period: 60s}
volumes:
  data:
