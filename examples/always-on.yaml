# A service that stays up during an evacuation: its replacement starts before it is stopped
# (`drain: start-first`). It needs two nodes: `singlevm setup --nodes 2`.
#
#   ciao apply -f examples/always-on.yaml --wait
#   node=$(ciao show instance always -f '{{.node}}')
#   ciao evacuate "$node" --wait
#   ciao list instances -f '{{.name}} {{.state}}'  # → always-r1 active
#   ciao uncordon "$node"
workloads:
- name: always
  kind: container
  image: ciao-busybox:local
  command: [httpd, -f]
  requirements: {vcpus: 0.1, memory_mib: 16}
  drain: start-first
  on_exit: restart
  stop_grace: 1s

instances:
- {name: always, workload: always}
