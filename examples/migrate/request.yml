# Two containers on one member of an edge, in the format of CARAVELA.
store:
  image: ciao-busybox:local
  args: [httpd, -f, -h, /etc]
  ports: ["8280:80"]
  memory: 32
  group_policy: co-location
reader:
  image: ciao-busybox:local
  args: [sh, -c, "while sleep 5; do wget -qO- store/hostname; done"]
  memory: 32
  group_policy: co-location
