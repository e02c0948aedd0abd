# Two containers for an edge (docs/use/edge.md). They prefer different members, and the client finds
# the server through SERVER_HOST and SERVER_PORT.
#
#   sudo ciao edge run examples/edge-request.yml
#   sudo ciao edge logs client                     # → hello
#   sudo ciao edge stop server client
#
# To put both on one member, add `group_policy: co-location` to each. The client can then also use
# http://server:80.
server:
  image: busybox:1.36
  args: [sh, -c, 'echo hello >index.html && exec httpd -f']
  ports: ["80"]
  cpus: 1
  memory: 32
client:
  image: busybox:1.36
  args: [sh, -c, 'while :; do wget -qO- -T 2 "http://$SERVER_HOST:$SERVER_PORT" && sleep 10 || sleep 1; done']
  cpus: 1
  memory: 32
