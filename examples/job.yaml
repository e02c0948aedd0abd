# A nightly job of three instances, two at a time. Each finds its number in its environment.
#
#   ciao apply -f examples/job.yaml
#   ciao start job parts --wait                    # → succeeded
#   ciao logs parts-1-3                            # → part 3 of 3
#   ciao delete job parts
name: parts

workloads:
- name: parts
  kind: container
  image: ciao-busybox:local
  command: [sh, -c, 'echo "part $CIAO_JOB_NUMBER of $CIAO_JOB_COUNT"']
  requirements: {vcpus: 0.1, memory_mib: 16}

jobs:
- name: parts
  workload: parts
  schedule: "30 2 * * *"
  time_zone: Europe/Dublin
  count: 3
  parallel: 2
  retries: 1
  timeout: 10m
