# A secret: the instance reads it from a file in memory. No command shows its value.
#
#   printf %s opensesame | ciao create secret door-code --stdin
#   ciao apply -f examples/secret.yaml
#   ciao wait instance door --for succeeded
#   ciao logs door                                 # → the code has 10 characters
workloads:
- name: door
  kind: container
  image: ciao-busybox:local
  secrets: [door-code]
  command: [sh, -c, 'echo "the code has $(wc -c < /run/secrets/door-code) characters"']
  requirements: {vcpus: 0.1, memory_mib: 16}

instances:
- {name: door, workload: door}
