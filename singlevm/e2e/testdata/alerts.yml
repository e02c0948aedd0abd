# What `promtool test rules` holds examples/monitoring/rules.yml to (TestMachineMonitoring).
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
- name: each alert fires for its fault
  interval: 1m
  input_series:
  - {series: 'up{job="ciao-launcher"}', values: 0x30}
  - {series: ciao_controller_leading, values: 0x30}
  - {series: 'ciao_controller_status_entries{severity="error", kind="service", cause="exit", tenant="blue"}', values: 1x29 stale}
  - {series: 'ciao_controller_status_entries{severity="error", kind="service", cause="crash-loop", tenant="blue"}', values: _x30 1}
  - {series: 'ciao_controller_status_entries{severity="warning", kind="node", cause="full"}', values: 1x30}
  - {series: ciao_controller_serving, values: 0x30}
  - {series: ciao_controller_commits_total, values: 0+60x30}
  - {series: ciao_controller_commit_seconds_total, values: 0+60x30}
  - {series: ciao_controller_send_errors_total, values: 0+1x30}
  - {series: ciao_controller_retries_total, values: 0+1x30}
  - {series: ciao_controller_orphans_total, values: 0x30}
  - {series: ciao_controller_stray_volumes_total, values: 0+1x30}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 30m
    exp_samples:
    - {labels: '{alertname="CiaoError"}', value: 1}
    - {labels: '{alertname="CiaoWarning"}', value: 1}
    - {labels: '{alertname="CiaoDaemonSilent"}', value: 1}
    - {labels: '{alertname="CiaoLeader"}', value: 1}
    - {labels: '{alertname="CiaoNoQuorum"}', value: 1}
    - {labels: '{alertname="CiaoStoreSlow"}', value: 1}
    - {labels: '{alertname="CiaoSendErrors"}', value: 1}
    - {labels: '{alertname="CiaoNodeSlow"}', value: 1}
    - {labels: '{alertname="CiaoUnknownFound"}', value: 1}

- name: a busy cluster that is well has none
  interval: 1m
  input_series:
  - {series: 'up{job="ciao-launcher"}', values: 1x30}
  - {series: 'ciao_controller_leading{instance="first"}', values: 1x30}
  - {series: 'ciao_controller_leading{instance="second"}', values: 0x30}
  - {series: ciao_controller_serving, values: 1x30}
  - {series: 'ciao_controller_status_entries{severity="error"}', values: 0x30}
  - {series: 'ciao_controller_status_entries{severity="warning", kind="quota", cause="full", tenant="blue"}', values: _x18 1x2}
  - {series: ciao_controller_commits_total, values: 0+60x30}
  - {series: ciao_controller_commit_seconds_total, values: 0+1x30}
  - {series: ciao_controller_send_errors_total, values: 3x30}
  - {series: ciao_controller_retries_total, values: 3x30}
  - {series: ciao_controller_orphans_total, values: 4x30}
  - {series: ciao_controller_stray_volumes_total, values: 4x30}
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m}
