# A web server with two ports published on the address of its CNCI (the tenant's router): the fixed
# port 8080, which only one instance per subnet can use, and a free port that ciao chooses.
#
#   ciao apply -f examples/published-ports.yaml --wait
#   ciao show instance shop -f '{{range .ports}}http://{{.host}}:{{.published}} {{end}}'   # → :8080
#   curl -s "http://$(ciao show instance shop -f '{{(index .ports 0).host}}'):8080"        # → open
workloads:
- name: shop
  kind: container
  image: ciao-busybox:local
  command: [sh, -c, "mkdir /www && echo open > /www/index.html && exec httpd -f -h /www"]
  requirements: {vcpus: 0.1, memory_mib: 16}
  ports:
  - {port: 80, published: 8080}
  - port: 80
  stop_grace: 1s

instances:
- {name: shop, workload: shop}
