# Placement: the two copies of a service are on different nodes (`spread`), and each cache
# is on the node of its application (`together`). It needs two nodes: `singlevm setup --nodes 2`.
#
#   ciao apply -f examples/groups.yaml --wait
#   ciao list instances --label tier=service -o wide
#   ciao list instances --label tier=service -f '{{.node}}' | sort -u | wc -l     # → 2
#   ciao list instances --label pair=one -f '{{.node}}' | sort -u | wc -l         # → 1
#
# Instance labels are for filtering. `requirements.labels` selects nodes by their own labels
# (`launcher.labels` of the cluster file).
x-waiting: &waiting
  kind: container
  image: ciao-busybox:local
  command: [sleep, infinity]
  stop_grace: 0s

workloads:
- <<: *waiting
  name: service
  requirements: {vcpus: 0.1, memory_mib: 16, spread: service}
- <<: *waiting
  name: application
  requirements: {vcpus: 0.1, memory_mib: 16, together: pair}
- <<: *waiting
  name: cache
  requirements: {vcpus: 0.1, memory_mib: 16, together: pair}

instances:
- {name: service, workload: service, count: 2, labels: {tier: service}}
- {name: application, workload: application, labels: {pair: one}}
- {name: cache, workload: cache, labels: {pair: one}}
