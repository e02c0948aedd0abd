# Volumes that are created with an instance: `scratch` is deleted with it, and `results` is kept.
#
#   ciao apply -f examples/volumes.yaml --wait
#   ciao wait instance render --for succeeded
#   ciao list volumes                              # → attached
#   ciao delete instance render --wait
#   ciao list volumes                              # → available
workloads:
- name: render
  kind: container
  image: ciao-busybox:local
  command: [sh, -c, "seq 1000 > /scratch/work && sort -n /scratch/work | tail -1 > /results/last"]
  requirements: {vcpus: 0.1, memory_mib: 16}
  volumes:
  - {size_mib: 100, target: /scratch, ephemeral: true}
  - {size_mib: 10, target: /results}

instances:
- {name: render, workload: render}
