# hello.yaml with a route and a security group. The group admits the published port and pings.
name: hello
security_groups:
- name: front
  inbound: [{from: outside, port: 80}, {from: subnet, protocol: icmp}]
workloads:
- name: hello
  kind: container
  image: box:local
  command: [sh, -c, 'echo hello >/tmp/index.html; exec httpd -f -p 80 -h /tmp']
  requirements: {vcpus: 0.5, memory_mib: 64}
  ports: [{port: 80, published: 8080}]
  health: {port: 80, path: /, interval: 30s, timeout: 30s, start_period: 5m} # an emulated guest is slow
  stop_grace: 1s
  security_groups: [front]
services:
- {name: hello, workload: hello, count: 2, host: hello.localhost}
