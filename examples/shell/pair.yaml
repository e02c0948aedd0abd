# The two instances that tour.ciao starts.
workloads:
- name: idle
  kind: container
  image: ciao-busybox:local
  command: [httpd, -f]
  requirements: {vcpus: 0.25, memory_mib: 32}

instances:
- {name: front, workload: idle}
- {name: cache, workload: idle}
