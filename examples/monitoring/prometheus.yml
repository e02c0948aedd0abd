# Prometheus for a cluster. docs/operate/monitor.md says how to use it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [rules.yml]

scrape_configs:
- job_name: ciao-controller
  scheme: https
  tls_config:
    ca_file: ciao-ca.pem # a controller's /etc/ciao/pki/ca.pem
  authorization:
    credentials_file: ciao-metrics.key # from: ciao create api-key prometheus --role metrics
  static_configs:
  - targets: ["controller.example:8889"] # controller.address, of each controller

- job_name: ciao-scheduler
  static_configs:
  - targets: ["controller.example:8891"] # scheduler.metrics

- job_name: ciao-launcher
  static_configs:
  - targets: ["node-1.example:8892", "node-2.example:8892"] # launcher.metrics
