# Health checks: by TCP, by HTTP and by a command. `--wait` returns when all three pass. Removing
# the page that one of them asks for makes that instance unready.
#
#   ciao apply -f examples/health.yaml --wait
#   ciao exec site -- rm /tmp/healthz
#   ciao explain instance site                     # → returns status 404
#   ciao list events --instance site               # → is not ready
workloads:
- name: cache
  kind: container
  image: ciao-busybox:local
  command: [httpd, -f, -p, "6379"]
  requirements: {vcpus: 0.1, memory_mib: 16}
  stop_grace: 0s
  health: {port: 6379}
- name: site
  kind: container
  image: ciao-busybox:local
  command: [sh, -c, "echo ok >/tmp/healthz; exec httpd -f -p 8080 -h /tmp"]
  requirements: {vcpus: 0.1, memory_mib: 16}
  stop_grace: 0s
  health: {port: 8080, path: /healthz, interval: 1s}
- name: worker
  kind: container
  image: ciao-busybox:local
  command: [sh, -c, "sleep 1; touch /tmp/started; exec sleep 86400"]
  requirements: {vcpus: 0.1, memory_mib: 16}
  stop_grace: 0s
  health: {command: [test, -e, /tmp/started], start_period: 30s}

instances:
- {name: cache, workload: cache}
- {name: site, workload: site}
- {name: worker, workload: worker}
