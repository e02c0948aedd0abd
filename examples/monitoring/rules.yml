# Alerts for a cluster. The limits are meant to be changed.
groups:
- name: ciao
  rules:
  # These two cover everything that `ciao status --admin` lists.
  - alert: CiaoError
    expr: max by (tenant, kind) (sum without (cause) (ciao_controller_status_entries{severity="error"})) > 0
    for: 30s
    labels: {severity: critical}
    annotations: {summary: "{{ $value }} errors of kind {{ $labels.kind }}: see `ciao status --admin`"}
  - alert: CiaoWarning
    expr: max by (tenant, kind) (sum without (cause) (ciao_controller_status_entries{severity="warning"})) > 0
    for: 5m
    labels: {severity: warning}
    annotations: {summary: "{{ $value }} warnings of kind {{ $labels.kind }}: see `ciao status --admin`"}

  # The status cannot show the rest.
  - alert: CiaoDaemonSilent
    expr: up{job=~"ciao-.*"} == 0
    for: 2m
    labels: {severity: critical}
    annotations: {summary: "{{ $labels.job }} at {{ $labels.instance }} does not answer"}
  - alert: CiaoLeader
    expr: sum(ciao_controller_leading) != 1
    for: 2m
    labels: {severity: critical}
    annotations: {summary: "{{ $value }} controllers lead, not one"}
  - alert: CiaoNoQuorum
    expr: max(ciao_controller_serving) == 0
    for: 1m
    labels: {severity: critical}
    annotations: {summary: "no controller serves requests: start or reconnect a majority of them"}
  - alert: CiaoStoreSlow
    expr: rate(ciao_controller_commit_seconds_total[5m]) / rate(ciao_controller_commits_total[5m]) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations: {summary: "a transaction takes {{ $value | humanizeDuration }}: look at the disk of the store"}
  - alert: CiaoSendErrors
    expr: rate(ciao_controller_send_errors_total[5m]) > 0
    for: 5m
    labels: {severity: critical}
    annotations: {summary: "controller {{ $labels.instance }} does not reach the scheduler"}
  - alert: CiaoNodeSlow
    expr: rate(ciao_controller_retries_total[5m]) > 0
    for: 10m
    labels: {severity: warning}
    annotations: {summary: "nodes do not answer in time, so commands are sent again"}
  - alert: CiaoUnknownFound
    expr: increase(ciao_controller_orphans_total[15m]) + increase(ciao_controller_stray_volumes_total[15m]) > 0
    labels: {severity: warning}
    annotations: {summary: "nodes have instances or volumes that the store does not know"}
