# Two web servers behind the name `hello`, which are updated without an outage.
#
#   ciao apply -f examples/service.yaml --wait
#   ciao exec hello-1 -- wget -qO- http://hello:8080                      # → version 1
#
# Apply an edited copy. Each new instance must pass its health check before an old one is deleted:
#
#   sed 's/VERSION: "1"/VERSION: "2"/' examples/service.yaml | ciao apply -f - --dry-run   # → replaced
#   sed 's/VERSION: "1"/VERSION: "2"/' examples/service.yaml | ciao apply -f - --wait
#   ciao rollback service hello --wait
#   ciao scale hello 3 --wait                                             # → 3/3
#   ciao delete service hello --wait
name: hello
workloads:
- name: hello
  kind: container
  image: ciao-busybox:local
  environment: {VERSION: "1"}
  command:
  - sh
  - -c
  - |
    mkdir -p /www
    echo "version $VERSION on $(hostname)" > /www/index.html
    exec httpd -f -p 8080 -h /www
  requirements: {vcpus: 0.25, memory_mib: 32}
  ports: [{port: 8080, published: 8080}]
  health: {port: 8080, path: /}
  drain: start-first
  stop_grace: 1s

services:
- {name: hello, workload: hello, count: 2, update: {stable: 1s}}
