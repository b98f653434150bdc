groups:
  - name: dtkv-clusters
    rules:
      - alert: DtkvClusterUnavailable
        expr: max by (namespace, cluster) (dtkv_operator_condition{type="Available"} == 0) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A group of {{ $labels.namespace }}/{{ $labels.cluster }} has no quorum
          description: >-
            Some keys cannot be read or written. The operator changes nothing until the missing replicas
            are back; `kubectl dtkv status` lists the groups and their missing nodes.
      - alert: DtkvClusterUnknown
        expr: min by (namespace, cluster) (dtkv_operator_condition{type="Available"}) == -1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The operator cannot observe {{ $labels.namespace }}/{{ $labels.cluster }}
          description: It changes nothing until it can. The cluster itself may still serve.
      - alert: DtkvClusterDegraded
        expr: max by (namespace, cluster) (dtkv_operator_condition{type="Degraded"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has been degraded for 15 minutes"
          description: The condition Degraded of the DtKvCluster has the reason.
      - alert: DtkvClusterInvalid
        expr: max by (namespace, cluster) (dtkv_operator_condition{type="Valid"} == 0) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The specification of {{ $labels.namespace }}/{{ $labels.cluster }} is invalid
          description: The condition Valid of the DtKvCluster lists the mistakes.
      - alert: DtkvScaleInBlocked
        expr: max by (namespace, cluster) (dtkv_operator_condition{type="ScaleInBlocked"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} cannot shrink to the specified number of nodes"
          description: The condition ScaleInBlocked of the DtKvCluster has the reason.
      - alert: DtkvNodeNeeded
        expr: max by (namespace, cluster) (dtkv_operator_condition{type="NodeNeeded"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has needed another node for 30 minutes"
          description: >-
            Memory or disk is getting full, and full nodes refuse writes. The condition NodeNeeded of the DtKvCluster
            says whether to raise `spec.nodes` or `spec.autoscale.maxNodes`, or to add a machine.
      - alert: DtkvClusterNotReconciled
        expr: time() - max by (namespace, cluster) (dtkv_operator_last_success_timestamp_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has not been reconciled for 10 minutes"
          description: The log of the operator has the error.
  - name: dtkv-operator
    rules:
      - alert: DtkvOperatorAway
        expr: (sum(dtkv_operator_leading) or vector(0)) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: No DtKV operator holds the Lease
          description: >-
            Clusters keep serving, but nothing is scaled, repaired or updated. Nodes get no new rules, certificates
            or keys for ServiceAccount tokens.
      - alert: DtkvOperatorLeaseOld
        expr: time() - max(dtkv_operator_lease_renewed_timestamp_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The DtKV operator cannot renew its Lease
          description: The API server may be unavailable.
      - alert: DtkvOperatorFailing
        # A cluster that always fails is retried every few minutes. The excluded reasons are normal; clusters
        # that wait for too long are covered by DtkvClusterNotReconciled.
        expr: >-
          sum by (reason)
          (increase(dtkv_operator_reconcile_failures_total{reason!~"conflict|outdated|waiting"}[15m])) > 1
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: The DtKV operator keeps failing ({{ $labels.reason }})
          description: Its log has the cluster and the error.
      - alert: DtkvOperatorStepRefused
        # `increase` misses the first count of a counter that did not exist an hour ago.
        expr: >-
          sum by (invariant) (increase(dtkv_operator_refused_steps_total[1h])) > 0
          or sum by (invariant)
          (dtkv_operator_refused_steps_total unless dtkv_operator_refused_steps_total offset 1h) > 0
        labels: {severity: warning}
        annotations:
          summary: The DtKV operator planned a step that violates invariant {{ $labels.invariant }}
          description: The step was not carried out. Please report this bug with the log of the operator.
      - alert: DtkvDefinitionsMissing
        expr: max(dtkv_operator_crd_missing) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The definitions (CRDs) of DtKV's objects are not installed
          description: The operator does nothing until they are installed.
      - alert: DtkvNamespaceRefused
        expr: max by (namespace) (dtkv_operator_namespace_refused) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The operator is not allowed to read clusters in the namespace {{ $labels.namespace }}
          description: >-
            If the namespace was deleted and created again, the operator's Role is missing: `helm upgrade` of the
            operator's chart restores it. Clusters keep serving in the meantime.
  - name: dtkv-nodes
    rules:
      - alert: DtkvClusterDown
        # A node that is down serves no metrics, so its targets are recognized by those of the last week.
        # Pods that are pending or have new addresses are not among them. The operator then shows that the cluster
        # still exists.
        expr: >-
          max by (namespace, cluster, job) (up and on (job, instance) last_over_time(dtkv_node_groups[7d])) == 0
          or (max by (namespace, cluster, job) (last_over_time(dtkv_node_groups[7d]))
          and on (namespace, cluster) dtkv_operator_condition{type="Available"} == -1
          unless on (namespace, cluster) dtkv_node_groups)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node in {{ $labels.job }} responds
          description: The whole cluster is down, or Prometheus cannot reach it. Check the processes or pods of its nodes.
      - alert: DtkvPeerLost
        expr: max by (namespace, cluster, job, peer) (dtkv_transport_unanswered_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.peer }} in {{ $labels.job }} does not answer its peers
          description: Its groups tolerate one failure less. `dtkv status` shows whether the node or a link is down.
      - alert: DtkvNodeDuplicated
        expr: max by (namespace, cluster, job) (dtkv_transport_duplicate_nodes) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Two processes in {{ $labels.job }} have the identity of one node
          description: One runs on a copy of a data directory, and is refused. `dtkv status` has both addresses.
      - alert: DtkvClockOffset
        # Each node compares itself with its peers. The suspect is the one that differs from most of them.
        expr: >-
          count without (peer) (abs(dtkv_transport_clock_offset_seconds) > 1)
          > count without (peer) (dtkv_transport_clock_offset_seconds) / 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The wall clock of {{ $labels.instance }} differs from most of its peers by more than a second
          description: Histories and certificates depend on it. Check the time synchronization (NTP) of its machine.
      - alert: DtkvConnectionsNearLimit
        expr: dtkv_service_connections / dtkv_service_connections_max >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has 80 % of its client connections open"
          description: >-
            At the limit, new clients must go through other nodes. Let clients share connections, or raise
            limits.connections_max.
      - alert: DtkvNodePanicked
        expr: increase(dtkv_process_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A replica or a request has panicked on {{ $labels.instance }}
          description: Please report this bug with the log of the node.
      - alert: DtkvGroupWithoutLeader
        # A leader without a quorum still reports itself as leader, and its followers may agree.
        expr: >-
          max by (namespace, cluster, group) (dtkv_group_is_ready and dtkv_group_is_leader == 1) == 0
          or max by (namespace, cluster, group) (dtkv_group_is_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} has no leader with a quorum
          description: Its keys cannot be read or written.
      - alert: DtkvReplicasNotReady
        expr: dtkv_node_groups_not_ready > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.pod }} do not serve"
          description: They may be waiting for a snapshot or for a leader.
      - alert: DtkvReplicaBehind
        expr: dtkv_group_slowest_member_lag_entries > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A replica of group {{ $labels.group }} is {{ $value }} entries behind
          description: Until it has caught up, the group tolerates one failure less.
      - alert: DtkvReplicaDamaged
        # A repair usually takes seconds, and then raises DtkvStateSetAside.
        expr: dtkv_node_groups_damaged > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.pod }} are damaged and were not repaired"
          description: >-
            They serve nothing, and their logs grow. A repair needs a sound replica, free disk space, and fewer than
            three states of the group set aside on this node; `dtkv status` shows what is missing.
      - alert: DtkvReplicasDisputed
        expr: max by (namespace, cluster) (dtkv_node_groups_disputed) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Replicas of {{ $labels.namespace }}/{{ $labels.cluster }} differ, and no majority agrees
          description: >-
            They serve only stale reads. Nothing is replaced until you choose the state to keep with
            `dtkv group repair`; `dtkv status` lists the groups.
      - alert: DtkvStateSetAside
        expr: dtkv_node_states_set_aside > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} has repaired replicas, and keeps {{ $value }} of their old states"
          description: >-
            Damage spreads by snapshot, so the majority may have been the damaged side, and an old state may be the
            last copy of some keys. `dtkv set-aside ls` shows why each was replaced. Compare it with its group, then
            remove it with `dtkv set-aside rm`.
      - alert: DtkvDiskLow
        expr: dtkv_engine_disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} refuses writes because its disk is nearly full"
          description: Raise spec.storage.size of the DtKvCluster, or add nodes.
      - alert: DtkvMemoryLow
        expr: dtkv_memory_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} refuses writes because its memory is nearly full"
          description: Raise spec.resources.limits.memory of the DtKvCluster, or add nodes.
      - alert: DtkvMemoryFilling
        expr: dtkv_memory_limit_bytes > 0 and dtkv_memory_used_bytes > 0.75 * dtkv_memory_limit_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} uses more than three quarters of its memory"
          description: Soon it refuses writes. Raise spec.resources.limits.memory, or add nodes.
      - alert: DtkvDiskStuck
        expr: dtkv_engine_disk_stuck == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.pod }} is stalled
          description: Other nodes lead its groups, which tolerate one failure less. See the kernel log of its machine.
      - alert: DtkvStorageError
        expr: dtkv_engine_background_error == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot flush or compact its data"
          description: Its disk is full or fails, and removed keys free no space. `dtkv status` has the error.
      - alert: DtkvDiskWentBack
        expr: dtkv_node_groups_gone_back > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.pod }} went back in time, and {{ $value }} of its replicas do not vote
          description: They catch up if the other voters are a majority. `kubectl dtkv status` lists groups without one.
      - alert: DtkvDiskFilling
        expr: predict_linear(dtkv_engine_disk_free_bytes[6h], 86400) < dtkv_engine_disk_reserve_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.pod }} will be full within a day
          description: Raise spec.storage.size of the DtKvCluster, or add nodes.
      - alert: DtkvSyncsSlow
        expr: histogram_quantile(0.99, sum by (namespace, pod, le) (rate(dtkv_engine_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The slowest 1 % of disk syncs of {{ $labels.pod }} take {{ $value }} s or more
          description: Every write waits for a majority of such syncs.
      - alert: DtkvOverloaded
        expr: sum by (namespace, pod) (rate(dtkv_service_frames_refused_total{reason="overloaded"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} is overloaded and refuses requests"
          description: Clients retry later. Add nodes to spread the load.
  - name: dtkv-security
    rules:
      - alert: DtkvCertificateRenewalFailing
        expr: max by (namespace, cluster) (dtkv_operator_certificate_renewal_failing) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ $labels.namespace }}/{{ $labels.cluster }} cannot be issued or renewed
          description: >-
            Those in use work until they expire. The condition TlsReady of the DtKvCluster has the reason.
      - alert: DtkvCertificateOverdue
        # Certificates are renewed with 20 days left.
        expr: (dtkv_tls_not_after_timestamp_seconds > 0) - time() < 15 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.what }} of {{ $labels.pod }} was not renewed and expires within 15 days
          description: The condition TlsReady of the DtKvCluster has the reason. A CA that you provide, you replace.
      - alert: DtkvCertificateExpiring
        expr: (dtkv_tls_not_after_timestamp_seconds > 0) - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.what }} of {{ $labels.pod }} expires within 3 days
          description: Then the node stops serving. Check that the operator runs, and the condition TlsReady.
      - alert: DtkvCertificateNotLoaded
        expr: increase(dtkv_tls_reload_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} cannot use its new certificate files"
          description: It keeps the old ones. The condition TlsReady of the DtKvCluster has the reason.
      - alert: DtkvAccessRulesNotLoaded
        expr: increase(dtkv_access_reload_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} cannot use its new access rules"
          description: Rights that were withdrawn still apply there. The log of the node has the reason.
      - alert: DtkvAccessRulesDiffer
        # A change reaches all nodes within 90 seconds.
        expr: dtkv_access_differing_peers > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} has other access rules than some of its peers"
          description: Rights that were withdrawn may still apply on some nodes. `dtkv status` names them.
      - alert: DtkvAuditLinesLost
        expr: increase(dtkv_audit_lines_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log of {{ $labels.pod }} is incomplete
          description: Its disk is full or slow, or rules audit more single writes than the limit allows.
  - name: dtkv-keyspaces
    rules:
      - alert: DtkvKeyspaceNearQuota
        # While leadership changes, two nodes may report the same shard.
        expr: >-
          sum by (namespace, cluster, keyspace) (max by (namespace, cluster, keyspace, shard) (dtkv_keyspace_shard_bytes))
          / max by (namespace, cluster, keyspace) (dtkv_keyspace_quota_bytes) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The keyspace {{ $labels.keyspace }} in {{ $labels.namespace }}/{{ $labels.cluster }} uses over 80 % of its quota
          description: At the quota it refuses writes that grow its data. Remove keys, or raise spec.quota of its DtKvKeyspace.
      - alert: DtkvKeyspaceFull
        expr: >-
          sum by (namespace, cluster, keyspace) (max by (namespace, cluster, keyspace, shard) (dtkv_keyspace_shard_bytes))
          / max by (namespace, cluster, keyspace) (dtkv_keyspace_quota_bytes) >= 1
          or sum by (namespace, cluster, keyspace) (increase(dtkv_keyspace_quota_refusals_total[5m])) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The keyspace {{ $labels.keyspace }} in {{ $labels.namespace }}/{{ $labels.cluster }} has reached its quota
          description: It refuses writes that grow its data. Remove keys, or raise spec.quota of its DtKvKeyspace.
      - alert: DtkvDeduplicationCacheNearlyFull
        # With a quota, the limit is for all shards together, and at least 16 MiB. Otherwise it is 256 MiB for each group.
        expr: >-
          sum by (namespace, cluster, keyspace) (max by (namespace, cluster, keyspace, group) (dtkv_deduplication_marker_bytes))
          / clamp_min(max by (namespace, cluster, keyspace) (dtkv_keyspace_quota_bytes), 16 * 1024 ^ 2) > 0.8
          or (max by (namespace, cluster, keyspace) (dtkv_deduplication_marker_bytes) / (256 * 1024 ^ 2) > 0.8
          unless on (namespace, cluster, keyspace) dtkv_keyspace_quota_bytes)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A deduplication cache in {{ $labels.namespace }}/{{ $labels.cluster }} is over 80 % full
          description: >-
            At its limit it refuses new clients and idempotency keys. `dtkv status` names the keyspace or group. Keep clients
            for longer, number HTTP writes instead of giving each a key, or set spec.quota of the DtKvKeyspace above that limit.
      - alert: DtkvShardLarge
        expr: max by (namespace, cluster, keyspace) (dtkv_keyspace_shard_bytes) > 4 * 1024 ^ 3
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A shard of the keyspace {{ $labels.keyspace }} in {{ $labels.namespace }}/{{ $labels.cluster }} has over 4 GiB
          description: >-
            A shard must fit into the memory of one node, and moves as a whole. `dtkv keyspace show` lists the sizes.
            Copy the keys to a keyspace with more shards, or with a greater partition depth if they are uneven.
      - alert: DtkvKeyspacesNotObserved
        expr: max by (namespace, cluster) (dtkv_operator_condition{type="KeyspacesObserved"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The operator cannot read all DtKvKeyspace objects of {{ $labels.namespace }}/{{ $labels.cluster }}
          description: Rights that were withdrawn may still apply. The condition KeyspacesObserved has the reason.
  - name: dtkv-backups
    rules:
      - alert: DtkvBackupOld
        expr: max by (namespace, schedule) (dtkv_operator_backup_overdue_timestamp_seconds > 0) < time()
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: The schedule {{ $labels.namespace }}/{{ $labels.schedule }} has missed two backups
          description: A restore would lose all writes since the last one. kubectl get dtkvbs,dtkvb shows the reason.
      - alert: DtkvNoRecentBackup
        # Where a schedule knows the planned times, DtkvBackupOld applies instead.
        expr: >-
          time() - max by (namespace, cluster, job) (dtkv_backup_newest_timestamp_seconds > 0) > 2 * 86400
          unless on (namespace) dtkv_operator_backup_overdue_timestamp_seconds
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The newest whole backup of the nodes in {{ $labels.job }} is more than two days old
          description: A restore would lose all writes since then. The output of dtkv backup create has the reason.
      - alert: DtkvRestoreTestFailed
        expr: max by (namespace, schedule) (dtkv_operator_restore_test_failed) == 1
        labels: {severity: warning}
        annotations:
          summary: A backup of the schedule {{ $labels.namespace }}/{{ $labels.schedule }} could not be restored
          description: status.lastRestoreTestError of the DtKvBackupSchedule has the reason. The next backup is tested again.
      - alert: DtkvBackupNeverRestored
        expr: >-
          max by (namespace, schedule) (dtkv_operator_restore_test_last_success_timestamp_seconds == 0
          and time() - dtkv_operator_backup_schedule_created_timestamp_seconds > 30 * 86400)
        labels: {severity: warning}
        annotations:
          summary: No backup of the schedule {{ $labels.namespace }}/{{ $labels.schedule }} was restored in 30 days
          description: Only a restore proves a backup. Set spec.restoreTest of the DtKvBackupSchedule.
