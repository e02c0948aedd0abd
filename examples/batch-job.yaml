# A batch job: four containers that each count the primes in one range, and exit.
#
#   ciao apply -f examples/batch-job.yaml --wait
#   ciao wait instance part-1 part-2 part-3 part-4 --for succeeded
#   ciao logs part-1                               # → 303 primes below 2000
#
# `ciao wait` exits with 4 if one of them fails. Exited instances count towards the quota until they
# are deleted:
#
#   ciao delete instance part-1 part-2 part-3 part-4 --wait
workloads:
- name: primes
  kind: container
  image: ciao-busybox:local
  command:
  - sh
  - -c
  - |
    part=$(hostname); part=${part#part-}
    to=$((part * 2000))
    awk -v to="$to" 'BEGIN {
      for (n = 2; n < to; n++) {
        prime = 1
        for (d = 2; d * d <= n; d++) if (n % d == 0) { prime = 0; break }
        found += prime
      }
      print found " primes below " to
    }'
  requirements: {vcpus: 0.5, memory_mib: 32}

instances:
- {name: part, workload: primes, count: 4}
