---
#cloud-config
runcmd:
- [sh, -c, "cd /volumes/disk-1 && hostname > index.html && exec httpd -f"]
...
