# Placement policies: the web servers go to the nodes in turn (`round-robin`), and the workers fill
# one node (`pack`). It needs two nodes: `singlevm setup --nodes 2`.
#
#   ciao apply -f examples/placement.yaml --wait
#   ciao list instances --label policy=turns -f '{{.node}}' | sort -u | wc -l     # → 2
#   ciao show instance packed-1 -f '{{.explanation}}'                             # → (pack)
#
# A workload without `placement` gets the cluster's policy (`scheduler.placement`).
x-waiting: &waiting
  kind: container
  image: ciao-busybox:local
  command: [sleep, infinity]
  stop_grace: 0s

workloads:
- <<: *waiting
  name: in-turn
  requirements: {vcpus: 0.1, memory_mib: 16, placement: round-robin}
- <<: *waiting
  name: packed
  requirements: {vcpus: 0.1, memory_mib: 16, placement: pack}

instances:
- {name: in-turn, workload: in-turn, count: 2, labels: {policy: turns}}
- {name: packed, workload: packed, count: 2}
