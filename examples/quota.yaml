# Quotas. The operator limits tenant blue to two instances. A file with three is refused with exit
# code 6, and nothing is created.
#
#   ciao update quota blue instances 2
#   ciao apply -f examples/quota.yaml --wait || [ $? = 6 ]
#   ciao list instances -f '{{.name}}' | wc -l     # → 0
#   ciao update quota blue instances 3
#   ciao apply -f examples/quota.yaml --wait
#   ciao list quotas                               # → instances
#   ciao update quota blue instances unlimited
workloads:
- name: worker
  kind: container
  image: ciao-busybox:local
  command: [sleep, infinity]
  requirements: {vcpus: 0.1, memory_mib: 16}
  stop_grace: 0s

instances:
- {name: worker, workload: worker, count: 3}
