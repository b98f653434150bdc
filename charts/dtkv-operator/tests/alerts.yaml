# Which series raise alerts, for `promtool test rules`.
rule_files: [../files/alerts.yaml]
evaluation_interval: 30s
tests:
  - name: one cluster that always fails raises an alert, although it is retried only every five minutes
    interval: 30s
    input_series:
      - series: dtkv_operator_reconcile_failures_total{pod="a", reason="store"}
        values: 0x9 1x9 2x9 3x9 4x9 5x9 6x9 7x9 8x9 9x9 10x9 11x9 12x9
      - {series: 'dtkv_operator_reconcile_failures_total{pod="a", reason="conflict"}', values: 0+1x130}
    promql_expr_test:
      - expr: sum by (reason) (ALERTS{alertname="DtkvOperatorFailing", alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: '{reason="store"}', value: 1}]

  - name: past failures raise no alert
    interval: 30s
    input_series:
      - series: dtkv_operator_reconcile_failures_total{pod="a", reason="api_unreachable"}
        values: 0x9 4 8 10x100
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="DtkvOperatorFailing", alertstate="firing"}[1h])', eval_time: 55m}

  - name: a single refused step raises an alert, whether or not its counter existed before
    interval: 30s
    input_series:
      - {series: 'dtkv_operator_refused_steps_total{pod="a", invariant="I2"}', values: _x20 1x300}
      - {series: 'dtkv_operator_refused_steps_total{pod="a", invariant="I4"}', values: 0x20 1x300}
      - {series: 'dtkv_operator_refused_steps_total{pod="a", invariant="I5"}', values: 0x320}
      - {series: 'dtkv_operator_refused_steps_total{pod="a", invariant="I6"}', values: 3x320}
    promql_expr_test:
      - expr: sum by (invariant) (ALERTS{alertname="DtkvOperatorStepRefused"})
        eval_time: 65m
        exp_samples: [{labels: '{invariant="I2"}', value: 1}, {labels: '{invariant="I4"}', value: 1}]
      - {expr: 'ALERTS{alertname="DtkvOperatorStepRefused"}', eval_time: 75m}

  - name: a group without a quorum raises an alert, whichever node counts as its leader
    interval: 30s
    input_series:
      # Group 1 serves, and the node of its leader is not looked at; group 2 has a leader without a quorum, whom
      # a follower hears; group 3 has none; group 4 is well.
      - {series: 'dtkv_group_is_ready{namespace="n", cluster="c", pod="c-2", group="1"}', values: 1x20}
      - {series: 'dtkv_group_is_leader{namespace="n", cluster="c", pod="c-2", group="1"}', values: 0x20}
      - {series: 'dtkv_group_is_ready{namespace="n", cluster="c", pod="c-1", group="2"}', values: 0x20}
      - {series: 'dtkv_group_is_leader{namespace="n", cluster="c", pod="c-1", group="2"}', values: 1x20}
      - {series: 'dtkv_group_is_ready{namespace="n", cluster="c", pod="c-2", group="2"}', values: 1x20}
      - {series: 'dtkv_group_is_leader{namespace="n", cluster="c", pod="c-2", group="2"}', values: 0x20}
      - {series: 'dtkv_group_is_ready{namespace="n", cluster="c", pod="c-1", group="3"}', values: 0x20}
      - {series: 'dtkv_group_is_leader{namespace="n", cluster="c", pod="c-1", group="3"}', values: 0x20}
      - {series: 'dtkv_group_is_ready{namespace="n", cluster="c", pod="c-1", group="4"}', values: 1x20}
      - {series: 'dtkv_group_is_leader{namespace="n", cluster="c", pod="c-1", group="4"}', values: 1x20}
      - {series: 'dtkv_group_is_ready{namespace="n", cluster="c", pod="c-2", group="4"}', values: 0x20}
      - {series: 'dtkv_group_is_leader{namespace="n", cluster="c", pod="c-2", group="4"}', values: 0x20}
    promql_expr_test:
      - expr: sum by (group) (ALERTS{alertname="DtkvGroupWithoutLeader", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{group="2"}', value: 1}, {labels: '{group="3"}', value: 1}]

  - name: a replica that repairs itself raises only the alert about its old state, and a dispute raises one alert
    interval: 30s
    input_series:
      - {series: 'dtkv_node_groups_damaged{pod="repaired"}', values: 1 0x20}
      - {series: 'dtkv_node_states_set_aside{pod="repaired"}', values: 0 1x20}
      - {series: 'dtkv_node_groups_damaged{pod="stuck"}', values: 1x20}
      - {series: 'dtkv_node_groups_disputed{namespace="n", cluster="c", pod="c-1"}', values: 1x20}
      - {series: 'dtkv_node_groups_disputed{namespace="n", cluster="c", pod="c-2"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertname=~"Dtkv.*(Damaged|Disputed|SetAside)", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="DtkvStateSetAside", pod="repaired"}', value: 1}
          - {labels: '{alertname="DtkvReplicaDamaged", pod="stuck"}', value: 1}
          - {labels: '{alertname="DtkvReplicasDisputed"}', value: 1}

  - name: certificates raise alerts by the days that are left, and a node without TLS raises none
    interval: 30s
    input_series:
      - {series: 'dtkv_tls_not_after_timestamp_seconds{pod="20-days"}', values: 1728000x40}
      - {series: 'dtkv_tls_not_after_timestamp_seconds{pod="14-days"}', values: 1209600x40}
      - {series: 'dtkv_tls_not_after_timestamp_seconds{pod="2-days"}', values: 172800x40}
      - {series: 'dtkv_tls_not_after_timestamp_seconds{pod="plaintext"}', values: 0x40}
    promql_expr_test:
      - expr: sum by (pod) (ALERTS{alertname=~"DtkvCertificate.*", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{pod="14-days"}', value: 1}, {labels: '{pod="2-days"}', value: 2}]

  - name: rules that differ raise an alert only if that lasts
    interval: 1m
    input_series:
      - {series: 'dtkv_access_differing_peers{pod="stuck"}', values: 2x20}
      - {series: 'dtkv_access_differing_peers{pod="loading"}', values: 0x12 2x7}
    promql_expr_test:
      - expr: sum by (pod) (ALERTS{alertname="DtkvAccessRulesDiffer", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{pod="stuck"}', value: 1}]

  - name: schedules raise alerts when they are overdue, fail their test, or were never tested
    interval: 1m
    input_series:
      - {series: 'dtkv_operator_backup_overdue_timestamp_seconds{schedule="bad"}', values: 60x40}
      - {series: 'dtkv_operator_backup_overdue_timestamp_seconds{schedule="good"}', values: 86400x40}
      - {series: 'dtkv_operator_backup_overdue_timestamp_seconds{schedule="suspended"}', values: 0x40}
      - {series: 'dtkv_operator_restore_test_failed{schedule="bad"}', values: 1x40}
      - {series: 'dtkv_operator_restore_test_failed{schedule="good"}', values: 0x40}
      - {series: 'dtkv_operator_restore_test_last_success_timestamp_seconds{schedule="bad"}', values: 0x40}
      - {series: 'dtkv_operator_restore_test_last_success_timestamp_seconds{schedule="good"}', values: 1x40}
      - {series: 'dtkv_operator_restore_test_last_success_timestamp_seconds{schedule="young"}', values: 0x40}
      - {series: 'dtkv_operator_backup_schedule_created_timestamp_seconds{schedule="bad"}', values: -2592000x40}
      - {series: 'dtkv_operator_backup_schedule_created_timestamp_seconds{schedule="good"}', values: -2592000x40}
      - {series: 'dtkv_operator_backup_schedule_created_timestamp_seconds{schedule="young"}', values: 0x40}
    promql_expr_test:
      - expr: sum by (schedule) (ALERTS{alertname=~"Dtkv(Backup|Restore).*", alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{schedule="bad"}', value: 3}]

  - name: a renewal that keeps failing raises an alert, and a slow one does not
    interval: 1m
    input_series:
      - {series: 'dtkv_operator_certificate_renewal_failing{namespace="n",cluster="failing"}', values: 0 1x20}
      - {series: 'dtkv_operator_certificate_renewal_failing{namespace="n",cluster="slow"}', values: 0x12 1x8}
    promql_expr_test:
      - expr: sum by (cluster) (ALERTS{alertname="DtkvCertificateRenewalFailing", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{cluster="failing"}', value: 1}]

  - name: a keyspace raises one alert near its quota and another at it, and a shard counts once
    interval: 1m
    input_series:
      - {series: 'dtkv_keyspace_shard_bytes{keyspace="half",shard="0",pod="a"}', values: 50x40}
      - {series: 'dtkv_keyspace_shard_bytes{keyspace="half",shard="0",pod="b"}', values: 50x40}
      - {series: 'dtkv_keyspace_quota_bytes{keyspace="half"}', values: 100x40}
      - {series: 'dtkv_keyspace_shard_bytes{keyspace="near",shard="0"}', values: 45x40}
      - {series: 'dtkv_keyspace_shard_bytes{keyspace="near",shard="1"}', values: 45x40}
      - {series: 'dtkv_keyspace_quota_bytes{keyspace="near",pod="a"}', values: 100x40}
      - {series: 'dtkv_keyspace_quota_bytes{keyspace="near",pod="b"}', values: 100x40}
      - {series: 'dtkv_keyspace_shard_bytes{keyspace="full",shard="0"}', values: 100x40}
      - {series: 'dtkv_keyspace_quota_bytes{keyspace="full"}', values: 100x40}
      - {series: 'dtkv_keyspace_shard_bytes{keyspace="large",shard="0"}', values: 5000000000x40}
    promql_expr_test:
      - expr: sum by (keyspace) (ALERTS{keyspace!="", alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{keyspace="near"}', value: 1}
          - {labels: '{keyspace="full"}', value: 2}
          - {labels: '{keyspace="large"}', value: 1}

  - name: a cluster is down when none of its nodes responds, and other targets do not count
    interval: 30s
    input_series:
      - {series: 'up{job="down", instance="a"}', values: 1x3 0x30}
      - {series: 'up{job="down", instance="b"}', values: 1x3 0x30}
      - {series: 'up{job="down", instance="no-node"}', values: 1x34}
      - {series: 'dtkv_node_groups{job="down", instance="a"}', values: 9x3 stale}
      - {series: 'dtkv_node_groups{job="down", instance="b"}', values: 9x3 stale}
      - {series: 'up{job="degraded", instance="c"}', values: 1x3 0x30}
      - {series: 'up{job="degraded", instance="d"}', values: 1x34}
      - {series: 'dtkv_node_groups{job="degraded", instance="c"}', values: 9x3 stale}
      - {series: 'dtkv_node_groups{job="degraded", instance="d"}', values: 9x34}
      - {series: 'up{job="other", instance="e"}', values: 0x34}
    promql_expr_test:
      - expr: sum by (job) (ALERTS{alertname="DtkvClusterDown", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{job="down"}', value: 1}]

  - name: a cluster whose pods are pending or have new addresses is down, and a deleted one is not
    interval: 30s
    input_series:
      - {series: 'dtkv_node_groups{namespace="n", cluster="pending", job="j", instance="a"}', values: 9x3 stale}
      - {series: 'dtkv_operator_condition{namespace="n", cluster="pending", type="Available"}', values: 1x3 -1x30}
      - {series: 'dtkv_node_groups{namespace="n", cluster="moved", job="j", instance="b"}', values: 9x3 stale}
      - {series: 'up{namespace="n", cluster="moved", job="j", instance="c"}', values: _x4 0x30}
      - {series: 'dtkv_operator_condition{namespace="n", cluster="moved", type="Available"}', values: 1x3 -1x30}
      - {series: 'dtkv_node_groups{namespace="n", cluster="deleted", job="j", instance="d"}', values: 9x3 stale}
      - {series: 'dtkv_operator_condition{namespace="n", cluster="deleted", type="Available"}', values: 1x3 stale}
      - {series: 'dtkv_node_groups{namespace="n", cluster="unobserved", job="j", instance="e"}', values: 9x34}
      - {series: 'dtkv_operator_condition{namespace="n", cluster="unobserved", type="Available"}', values: -1x34}
      - {series: 'dtkv_operator_condition{namespace="n", cluster="never-scraped", type="Available"}', values: -1x34}
    promql_expr_test:
      - expr: sum by (cluster) (ALERTS{alertname="DtkvClusterDown", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{cluster="pending"}', value: 1}, {labels: '{cluster="moved"}', value: 1}]

  - name: a lost peer raises one alert, and a restart none
    interval: 30s
    input_series:
      - {series: 'dtkv_transport_unanswered_seconds{instance="a", peer="3"}', values: 0+30x20}
      - {series: 'dtkv_transport_unanswered_seconds{instance="b", peer="3"}', values: 0+30x20}
      - {series: 'dtkv_transport_unanswered_seconds{instance="a", peer="2"}', values: 0x12 30 60 90 0x5}
    promql_expr_test:
      - expr: sum by (peer) (ALERTS{alertname="DtkvPeerLost", alertstate="firing"})
        eval_time: 7m30s
        exp_samples: [{labels: '{peer="3"}', value: 1}]

  - name: only the clock that differs from most others raises an alert
    interval: 30s
    input_series:
      - {series: 'dtkv_transport_clock_offset_seconds{instance="a", peer="2"}', values: 0x20}
      - {series: 'dtkv_transport_clock_offset_seconds{instance="a", peer="3"}', values: 60x20}
      - {series: 'dtkv_transport_clock_offset_seconds{instance="c", peer="1"}', values: -60x20}
      - {series: 'dtkv_transport_clock_offset_seconds{instance="c", peer="2"}', values: -60x20}
    promql_expr_test:
      - expr: sum by (instance) (ALERTS{alertname="DtkvClockOffset", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="c"}', value: 1}]

  - name: connections raise an alert before they reach the limit
    interval: 30s
    input_series:
      - {series: 'dtkv_service_connections{instance="a"}', values: 80x20}
      - {series: 'dtkv_service_connections_max{instance="a"}', values: 100x20}
      - {series: 'dtkv_service_connections{instance="b"}', values: 79x20}
      - {series: 'dtkv_service_connections_max{instance="b"}', values: 100x20}
    promql_expr_test:
      - expr: sum by (instance) (ALERTS{alertname="DtkvConnectionsNearLimit", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: a cluster that lacks a node raises an alert, unless it gets one in time
    interval: 30s
    input_series:
      - {series: 'dtkv_operator_condition{namespace="n", cluster="full", type="NodeNeeded"}', values: 1x70}
      - {series: 'dtkv_operator_condition{namespace="n", cluster="grown", type="NodeNeeded"}', values: 1x40 0x29}
      - {series: 'dtkv_operator_condition{namespace="n", cluster="paused", type="NodeNeeded"}', values: -1x70}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="DtkvNodeNeeded", alertstate="firing"}', eval_time: 19m}
      - expr: sum by (cluster) (ALERTS{alertname="DtkvNodeNeeded", alertstate="firing"})
        eval_time: 31m
        exp_samples: [{labels: '{cluster="full"}', value: 1}]

  - name: markers count for a whole keyspace with a quota, and otherwise for each group
    interval: 30s
    input_series:
      - {series: 'dtkv_keyspace_quota_bytes{keyspace="small"}', values: 1000000x10}
      - {series: 'dtkv_deduplication_marker_bytes{keyspace="small", group="1"}', values: 7000000x10}
      - {series: 'dtkv_deduplication_marker_bytes{keyspace="small", group="2"}', values: 7000000x10}
      - {series: 'dtkv_keyspace_quota_bytes{keyspace="tiny"}', values: 1000000x10}
      - {series: 'dtkv_deduplication_marker_bytes{keyspace="tiny", group="3"}', values: 7000000x10}
      - {series: 'dtkv_keyspace_quota_bytes{keyspace="large"}', values: 1000000000x10}
      - {series: 'dtkv_deduplication_marker_bytes{keyspace="large", group="4"}', values: 250000000x10}
      - {series: 'dtkv_deduplication_marker_bytes{keyspace="even", group="5"}', values: 200000000x10}
      - {series: 'dtkv_deduplication_marker_bytes{keyspace="even", group="6"}', values: 200000000x10}
      - {series: 'dtkv_deduplication_marker_bytes{keyspace="busy", group="7"}', values: 250000000x10}
      - {series: 'dtkv_deduplication_marker_bytes{group="8"}', values: 250000000x10}
    promql_expr_test:
      - expr: sum by (keyspace) (ALERTS{alertname="DtkvDeduplicationCacheNearlyFull", alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{keyspace="small"}', value: 1}
          - {labels: '{keyspace="busy"}', value: 1}
          - {labels: '{}', value: 1}
