# A process without an image. It sees the node's programs, read-only, and has its own user, root
# directory and network interface.
#
#   ciao apply -f examples/process.yaml --wait
#   ciao logs clock                                # → It is
#   ciao exec clock -- id -un                      # → nobody
#   ciao delete instance clock --wait
workloads:
- name: clock
  kind: process
  command: [sh, -c, "while :; do date '+It is %H:%M:%S'; sleep 1; done"]
  user: nobody
  requirements: {vcpus: 0.1, memory_mib: 32, pids: 16}
  on_exit: restart
  stop_grace: 1s

instances:
- {name: clock, workload: clock}
