# Tests of alerts that take days to fire. They have their own file, because its interval applies to all rules and tests.
rule_files: [../files/alerts.yaml]
evaluation_interval: 1h
tests:
  - name: without a schedule, the node that knows the newest backup decides whether it is old
    interval: 1h
    input_series:
      - {series: 'dtkv_backup_newest_timestamp_seconds{job="old"}', values: 1x60}
      - {series: 'dtkv_backup_newest_timestamp_seconds{job="new",instance="a"}', values: 1x60}
      - {series: 'dtkv_backup_newest_timestamp_seconds{job="new",instance="b"}', values: 0+3600x60}
      - {series: 'dtkv_backup_newest_timestamp_seconds{job="none"}', values: 0x60}
      - {series: 'dtkv_backup_newest_timestamp_seconds{job="weekly",namespace="a"}', values: 1x60}
      - {series: 'dtkv_operator_backup_overdue_timestamp_seconds{namespace="a"}', values: 999999x60}
    promql_expr_test:
      - expr: sum by (job) (ALERTS{alertname="DtkvNoRecentBackup"})
        eval_time: 49h
        exp_samples: [{labels: '{job="old"}', value: 1}]
