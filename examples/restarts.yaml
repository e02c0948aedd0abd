# Restart policies (`on_exit`): a server is always restarted when it exits, and a job is restarted
# only if it failed. This job fails once and then succeeds; this server crashes every few seconds.
#
#   ciao apply -f examples/restarts.yaml
#   ciao wait instance job --for succeeded
#   ciao logs job                                  # → second try: done
#   ciao list events --instance server             # → is started again
#   ciao stop instance server --wait
#
# The delay between restarts grows from 1 s to a minute. `ciao stop instance` stops the restarts.
workloads:
- name: job
  kind: container
  image: ciao-busybox:local
  command: [sh, -c, "[ -e /tried ] && echo second try: done || { touch /tried; exit 1; }"]
  requirements: {vcpus: 0.1, memory_mib: 16}
  on_exit: restart-on-failure
- name: server
  kind: container
  image: ciao-busybox:local
  command: [sh, -c, "sleep 2; exit 1"]
  requirements: {vcpus: 0.1, memory_mib: 16}
  on_exit: restart
  stop_grace: 1s

instances:
- {name: job, workload: job}
- {name: server, workload: server}
