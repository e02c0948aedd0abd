# A web server with an external IP. The address belongs to the tenant, and can be
# attached to another instance later.
#
#   ciao apply -f examples/external-ip.yaml --wait
#   address=$(ciao attach external-ip lab front --wait -f '{{.address}}')
#   curl -s "http://$address"                      # → served by front
#   ciao detach external-ip "$address" --wait
#   ciao delete external-ip "$address"
#
# `lab` is a pool of addresses; `ciao list pools` shows yours.
workloads:
- name: front
  kind: container
  image: ciao-busybox:local
  command: [sh, -c, "mkdir /www && echo served by $(hostname) > /www/index.html && exec httpd -f -h /www -p 8000"]
  requirements: {vcpus: 0.1, memory_mib: 16}
  ports:
  - {port: 8000, address: external-ip, published: 80}   # forwards port 80 of the address to port 8000
  stop_grace: 1s

instances:
- {name: front, workload: front}
