# The application of docs/use/services.md, with the images of bat/programs. TestMachineApplication
# fills it in as a text/template.
name: shop
workloads:
- name: db
  kind: container
  image: postgresql
  secrets: [db-password]
  volumes: [{size_mib: 128, target: /var/lib/postgresql/data}]
  requirements: {vcpus: 0.5, memory_mib: 192}
  health: {port: 5432, start_period: 3m}
  stop_grace: 1m

- name: app
  kind: container
  image: java
  secrets: [db-password]
  environment: {RELEASE: "{{.Release}}", PAGE: "{{.Page}}"}
  # The server would drop its open requests on SIGTERM, so the shell delays the signal.
  command:
  - sh
  - -c
  - |
    printf %s "$RELEASE" >"/srv/files/$PAGE"
    trap 'sleep 1; kill $!' TERM
    /usr/local/bin/start & wait
  requirements: {vcpus: 0.5, memory_mib: 192}
  health: {port: 8080, path: /release, start_period: 3m}
  drain: start-first

- name: proxy
  kind: container
  image: nginx
  files:
  - target: /etc/nginx/nginx.conf
    content: |
      user www-data;
      pid /run/nginx/nginx.pid;
      events {}
      http {
        access_log off;
        server {
          listen 80;
          location = /healthz { return 200; }
          location / {
            proxy_pass http://app:8080;
            proxy_set_header X-Release {{.Proxy}};
          }
        }
      }
  requirements: {vcpus: 0.25, memory_mib: 32}
  ports: [{port: 80, published: 8080}]
  health: {port: 80, path: /healthz}
  drain: start-first

# Each start adds a row. It then runs until the test creates the table `done`.
- name: report
  kind: container
  image: postgresql
  secrets: [db-password]
  command:
  - sh
  - -ec
  - |
    export PGHOST=db PGUSER=postgres PGPASSWORD=$(cat /run/secrets/db-password)
    psql -c "insert into notes values ('run $CIAO_JOB_RUN')"
    until psql -c 'table done' 2>/dev/null; do sleep 1; done
  requirements: {vcpus: 0.25, memory_mib: 32}

services:
- {name: db, workload: db, update: {stable: 1s}}
- {name: app, workload: app, count: 2, update: {stable: 1s, deadline: {{.Deadline}}}}
- {name: proxy, workload: proxy, count: 2, update: {stable: 1s}}

jobs:
- {name: report, workload: report, schedule: "{{.Schedule}}", retries: 2}
