---
# Source: dtkv-operator/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: dtkv-operator
      app.kubernetes.io/instance: stores
      app.kubernetes.io/component: operator
  # Outgoing traffic is not restricted, because a policy cannot select the API server.
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http, protocol: TCP}
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
---
# Source: dtkv-operator/templates/pdb.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
spec:
  maxUnavailable: 1
  # A process that is not ready does not block the drain of its machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: dtkv-operator
      app.kubernetes.io/instance: stores
      app.kubernetes.io/component: operator
---
# Source: dtkv-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: stores
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
  annotations:
    note: hello
automountServiceAccountToken: false
---
# Source: dtkv-operator/templates/dashboard.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: stores-dtkv-operator-dashboard
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
    grafana_dashboard: "1"
  annotations:
    folder: Stores
data:
  dtkv.json: |
    {
     "title": "DtKV",
     "uid": "dtkv",
     "tags": [
      "dtkv"
     ],
     "schemaVersion": 39,
     "version": 1,
     "editable": true,
     "refresh": "30s",
     "time": {
      "from": "now-1h",
      "to": "now"
     },
     "timezone": "",
     "templating": {
      "list": [
       {
        "name": "datasource",
        "type": "datasource",
        "query": "prometheus"
       },
       {
        "name": "namespace",
        "type": "query",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": {
         "query": "label_values(dtkv_operator_condition, namespace)",
         "refId": "namespace"
        },
        "definition": "label_values(dtkv_operator_condition, namespace)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       },
       {
        "name": "cluster",
        "type": "query",
        "datasource": {
         "type": "prometheus",
         "uid": "${datasource}"
        },
        "query": {
         "query": "label_values(dtkv_operator_condition{namespace=\"$namespace\"}, cluster)",
         "refId": "cluster"
        },
        "definition": "label_values(dtkv_operator_condition{namespace=\"$namespace\"}, cluster)",
        "refresh": 2,
        "sort": 1,
        "includeAll": false,
        "multi": false
       }
      ]
     },
     "annotations": {
      "list": []
     },
     "panels": [
      {
       "type": "row",
       "title": "Cluster",
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 0
       },
       "collapsed": false,
       "panels": [],
       "id": 1
      },
      {
       "type": "stat",
       "title": "Available",
       "description": "1: every group has a quorum, 0: some do not, -1: unknown",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 6,
        "x": 0,
        "y": 1
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max(dtkv_operator_condition{namespace=\"$namespace\",cluster=\"$cluster\",type=\"Available\"})",
         "legendFormat": ""
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       },
       "id": 2
      },
      {
       "type": "stat",
       "title": "Degraded",
       "description": "1: there is a problem that does not stop the cluster from serving",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 6,
        "x": 6,
        "y": 1
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max(dtkv_operator_condition{namespace=\"$namespace\",cluster=\"$cluster\",type=\"Degraded\"})",
         "legendFormat": ""
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       },
       "id": 3
      },
      {
       "type": "stat",
       "title": "Responding nodes",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 6,
        "x": 12,
        "y": 1
       },
       "targets": [
        {
         "refId": "A",
         "expr": "count(dtkv_node_leaders{namespace=\"$namespace\",cluster=\"$cluster\"})",
         "legendFormat": ""
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       },
       "id": 4
      },
      {
       "type": "stat",
       "title": "Groups",
       "description": "Groups with a leader that has a quorum",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 4,
        "w": 6,
        "x": 18,
        "y": 1
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(max by (group) (dtkv_group_is_ready{namespace=\"$namespace\",cluster=\"$cluster\"} and dtkv_group_is_leader{namespace=\"$namespace\",cluster=\"$cluster\"} == 1))",
         "legendFormat": ""
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none"
        },
        "overrides": []
       },
       "options": {
        "reduceOptions": {
         "calcs": [
          "lastNotNull"
         ]
        },
        "colorMode": "none"
       },
       "id": 5
      },
      {
       "type": "timeseries",
       "title": "Operations",
       "description": "Operations per second",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 5
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (access) (rate(dtkv_service_operations_total{namespace=\"$namespace\",cluster=\"$cluster\"}[$__rate_interval]))",
         "legendFormat": "{{access}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 6
      },
      {
       "type": "timeseries",
       "title": "Request latency",
       "description": "Median and 99th percentile, per frame",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 5
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.5, sum by (le, access) (rate(dtkv_service_frame_seconds_bucket{namespace=\"$namespace\",cluster=\"$cluster\"}[$__rate_interval])))",
         "legendFormat": "{{access}} p50"
        },
        {
         "refId": "B",
         "expr": "histogram_quantile(0.99, sum by (le, access) (rate(dtkv_service_frame_seconds_bucket{namespace=\"$namespace\",cluster=\"$cluster\"}[$__rate_interval])))",
         "legendFormat": "{{access}} p99"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 7
      },
      {
       "type": "timeseries",
       "title": "Refused",
       "description": "Refused frames per second, by reason",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 5
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (reason) (rate(dtkv_service_frames_refused_total{namespace=\"$namespace\",cluster=\"$cluster\"}[$__rate_interval]))",
         "legendFormat": "{{reason}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 8
      },
      {
       "type": "row",
       "title": "Groups",
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 13
       },
       "collapsed": false,
       "panels": [],
       "id": 9
      },
      {
       "type": "timeseries",
       "title": "Groups led",
       "description": "Groups led by each node",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 14
       },
       "targets": [
        {
         "refId": "A",
         "expr": "dtkv_node_leaders{namespace=\"$namespace\",cluster=\"$cluster\"}",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 10
      },
      {
       "type": "timeseries",
       "title": "Replicas",
       "description": "Replicas on each node",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 14
       },
       "targets": [
        {
         "refId": "A",
         "expr": "dtkv_node_groups{namespace=\"$namespace\",cluster=\"$cluster\"}",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 11
      },
      {
       "type": "timeseries",
       "title": "Replicas not ready",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 14
       },
       "targets": [
        {
         "refId": "A",
         "expr": "dtkv_node_groups_not_ready{namespace=\"$namespace\",cluster=\"$cluster\"}",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 12
      },
      {
       "type": "timeseries",
       "title": "Replication lag",
       "description": "Log entries that the slowest replica lacks, for the ten worst groups",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 22
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, max by (group) (dtkv_group_slowest_member_lag_entries{namespace=\"$namespace\",cluster=\"$cluster\"}))",
         "legendFormat": "group {{group}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 13
      },
      {
       "type": "timeseries",
       "title": "Terms",
       "description": "Elections per ten minutes",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 22
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(max by (group) (delta(dtkv_group_term{namespace=\"$namespace\",cluster=\"$cluster\"}[10m])))",
         "legendFormat": "elections (approximate)"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 14
      },
      {
       "type": "timeseries",
       "title": "Snapshots",
       "description": "Snapshot bytes per second",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 22
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (direction) (rate(dtkv_transport_snapshot_bytes_total{namespace=\"$namespace\",cluster=\"$cluster\"}[$__rate_interval]))",
         "legendFormat": "{{direction}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "Bps",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 15
      },
      {
       "type": "row",
       "title": "Nodes",
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 30
       },
       "collapsed": false,
       "panels": [],
       "id": 16
      },
      {
       "type": "timeseries",
       "title": "Syncs",
       "description": "Duration of log syncs, 99th percentile",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 31
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.99, sum by (le, pod) (rate(dtkv_engine_sync_seconds_bucket{namespace=\"$namespace\",cluster=\"$cluster\"}[$__rate_interval])))",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 17
      },
      {
       "type": "timeseries",
       "title": "Free disk space",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 31
       },
       "targets": [
        {
         "refId": "A",
         "expr": "dtkv_engine_disk_free_bytes{namespace=\"$namespace\",cluster=\"$cluster\"}",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 18
      },
      {
       "type": "timeseries",
       "title": "Memory",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 31
       },
       "targets": [
        {
         "refId": "A",
         "expr": "dtkv_process_resident_bytes{namespace=\"$namespace\",cluster=\"$cluster\"}",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 19
      },
      {
       "type": "timeseries",
       "title": "Open streams",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 0,
        "y": 39
       },
       "targets": [
        {
         "refId": "A",
         "expr": "dtkv_service_streams{namespace=\"$namespace\",cluster=\"$cluster\"}",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 20
      },
      {
       "type": "timeseries",
       "title": "Requests in flight",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 8,
        "y": 39
       },
       "targets": [
        {
         "refId": "A",
         "expr": "dtkv_service_inflight_bytes{namespace=\"$namespace\",cluster=\"$cluster\"}",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 21
      },
      {
       "type": "timeseries",
       "title": "Watches",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 8,
        "x": 16,
        "y": 39
       },
       "targets": [
        {
         "refId": "A",
         "expr": "dtkv_watch_watches{namespace=\"$namespace\",cluster=\"$cluster\"}",
         "legendFormat": "{{pod}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 22
      },
      {
       "type": "row",
       "title": "Operator",
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 47
       },
       "collapsed": false,
       "panels": [],
       "id": 23
      },
      {
       "type": "timeseries",
       "title": "Conditions",
       "description": "1: true, 0: false, -1: unknown",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 48
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (type) (dtkv_operator_condition{namespace=\"$namespace\",cluster=\"$cluster\"})",
         "legendFormat": "{{type}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 24
      },
      {
       "type": "timeseries",
       "title": "Steps",
       "description": "Steps per minute",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 48
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (step, outcome) (rate(dtkv_operator_steps_total[$__rate_interval])) * 60",
         "legendFormat": "{{step}} {{outcome}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 25
      },
      {
       "type": "timeseries",
       "title": "Reconciles",
       "description": "Reconciles per second, and their duration (99th percentile)",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 48
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum(rate(dtkv_operator_reconciles_total[$__rate_interval]))",
         "legendFormat": "reconciles"
        },
        {
         "refId": "B",
         "expr": "histogram_quantile(0.99, sum by (le) (rate(dtkv_operator_reconcile_duration_seconds_bucket[$__rate_interval])))",
         "legendFormat": "seconds"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 26
      },
      {
       "type": "timeseries",
       "title": "Writes to the API server",
       "description": "Writes per minute",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 48
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (kind) (rate(dtkv_operator_api_writes_total[$__rate_interval])) * 60",
         "legendFormat": "{{kind}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "none",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 27
      },
      {
       "type": "row",
       "title": "Keyspaces",
       "gridPos": {
        "h": 1,
        "w": 24,
        "x": 0,
        "y": 56
       },
       "collapsed": false,
       "panels": [],
       "id": 28
      },
      {
       "type": "timeseries",
       "title": "Size",
       "description": "The ten largest keyspaces",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 0,
        "y": 57
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (keyspace) (max by (keyspace, shard) (dtkv_keyspace_shard_bytes{namespace=\"$namespace\",cluster=\"$cluster\"})))",
         "legendFormat": "{{keyspace}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 29
      },
      {
       "type": "timeseries",
       "title": "Quota used",
       "description": "The ten fullest keyspaces",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 6,
        "y": 57
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (keyspace) (max by (keyspace, shard) (dtkv_keyspace_shard_bytes{namespace=\"$namespace\",cluster=\"$cluster\"})) / max by (keyspace) (dtkv_keyspace_quota_bytes{namespace=\"$namespace\",cluster=\"$cluster\"}))",
         "legendFormat": "{{keyspace}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 30
      },
      {
       "type": "timeseries",
       "title": "Largest shard",
       "description": "It must fit into the memory of one node",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 12,
        "y": 57
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, max by (keyspace) (dtkv_keyspace_shard_bytes{namespace=\"$namespace\",cluster=\"$cluster\"}))",
         "legendFormat": "{{keyspace}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 31
      },
      {
       "type": "timeseries",
       "title": "Refused for quota",
       "description": "Requests per second",
       "datasource": {
        "type": "prometheus",
        "uid": "${datasource}"
       },
       "gridPos": {
        "h": 8,
        "w": 6,
        "x": 18,
        "y": 57
       },
       "targets": [
        {
         "refId": "A",
         "expr": "topk(10, sum by (keyspace) (rate(dtkv_keyspace_quota_refusals_total{namespace=\"$namespace\",cluster=\"$cluster\"}[$__rate_interval])))",
         "legendFormat": "{{keyspace}}"
        }
       ],
       "fieldConfig": {
        "defaults": {
         "unit": "reqps",
         "custom": {
          "fillOpacity": 8,
          "lineWidth": 1,
          "showPoints": "never"
         }
        },
        "overrides": []
       },
       "id": 32
      }
     ]
    }
---
# Source: dtkv-operator/templates/rbac-keyspaces.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-keyspaces
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
rules:
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces]
    verbs: [list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces/status]
    verbs: [patch]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-ca-bundles
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [dtkv-ca-bundles]
    verbs: [get, create, patch, delete]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-reader
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get, list]
  - apiGroups: [cert-manager.io]
    resources: [clusterissuers]
    verbs: [get]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-view
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses, dtkvaccesses/status, dtkvclusters, dtkvclusters/status, dtkvclusters/scale, dtkvnodes, dtkvnodes/status, dtkvrebalances, dtkvrebalances/status]
    verbs: [get, list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvbackups, dtkvbackups/status, dtkvbackupschedules, dtkvbackupschedules/status, dtkvkeyspaces, dtkvkeyspaces/status, dtkvunsaferecoveries, dtkvunsaferecoveries/status]
    verbs: [get, list, watch]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-edit
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses, dtkvbackups, dtkvbackupschedules, dtkvclusters, dtkvkeyspaces, dtkvrebalances, dtkvunsaferecoveries]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [dtkv.dev]
    resources: [dtkvclusters/scale]
    verbs: [update, patch]
  # For the annotations with which users drain a node.
  - apiGroups: [dtkv.dev]
    resources: [dtkvnodes]
    verbs: [patch]
---
# Source: dtkv-operator/templates/rbac-keyspaces.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: prod-stores-dtkv-operator-keyspaces
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prod-stores-dtkv-operator-keyspaces}
subjects:
  - {kind: ServiceAccount, name: stores, namespace: prod}
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: prod-stores-dtkv-operator-ca-bundles
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prod-stores-dtkv-operator-ca-bundles}
subjects:
  - {kind: ServiceAccount, name: stores, namespace: prod}
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: prod-stores-dtkv-operator-reader
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prod-stores-dtkv-operator-reader}
subjects:
  - {kind: ServiceAccount, name: stores, namespace: prod}
---
# Source: dtkv-operator/templates/rbac-keyspaces.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: prod-stores-dtkv-operator-keyspaces
  namespace: "team"
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
rules:
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces]
    verbs: [list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, create, patch]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stores-dtkv-operator
  namespace: bank
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
rules:
  # It creates and deletes the clusters of restore tests, the rights of its backup pods, and the backups of schedules.
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses, dtkvbackups, dtkvclusters]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses]
    verbs: [patch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces]
    verbs: [list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces/status]
    verbs: [patch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvnodes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [dtkv.dev]
    resources: [dtkvbackupschedules, dtkvrebalances, dtkvunsaferecoveries]
    verbs: [get, list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses/status, dtkvbackups/status, dtkvbackupschedules/status, dtkvclusters/status, dtkvnodes/status, dtkvrebalances/status, dtkvunsaferecoveries/status]
    verbs: [patch]
  # Required to set owner references if the admission plugin OwnerReferencesPermissionEnforcement is enabled.
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses/finalizers, dtkvbackups/finalizers, dtkvbackupschedules/finalizers, dtkvclusters/finalizers, dtkvnodes/finalizers]
    verbs: [update]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [dtkv-ca-bundles]
    verbs: [delete]
  # Services for clients outside the Kubernetes cluster are deleted when spec.external is removed.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [cert-manager.io]
    resources: [issuers]
    verbs: [get]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stores-dtkv-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
rules:
  # It creates and deletes the clusters of restore tests, the rights of its backup pods, and the backups of schedules.
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses, dtkvbackups, dtkvclusters]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses]
    verbs: [patch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces]
    verbs: [list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces/status]
    verbs: [patch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvnodes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [dtkv.dev]
    resources: [dtkvbackupschedules, dtkvrebalances, dtkvunsaferecoveries]
    verbs: [get, list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses/status, dtkvbackups/status, dtkvbackupschedules/status, dtkvclusters/status, dtkvnodes/status, dtkvrebalances/status, dtkvunsaferecoveries/status]
    verbs: [patch]
  # Required to set owner references if the admission plugin OwnerReferencesPermissionEnforcement is enabled.
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses/finalizers, dtkvbackups/finalizers, dtkvbackupschedules/finalizers, dtkvclusters/finalizers, dtkvnodes/finalizers]
    verbs: [update]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [dtkv-ca-bundles]
    verbs: [delete]
  # Services for clients outside the Kubernetes cluster are deleted when spec.external is removed.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [cert-manager.io]
    resources: [issuers]
    verbs: [get]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stores-dtkv-operator-lease
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [stores]
    verbs: [get, update]
---
# Source: dtkv-operator/templates/rbac-keyspaces.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: prod-stores-dtkv-operator-keyspaces
  namespace: "team"
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: prod-stores-dtkv-operator-keyspaces}
subjects:
  - {kind: ServiceAccount, name: stores, namespace: prod}
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stores-dtkv-operator
  namespace: bank
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stores-dtkv-operator}
subjects:
  - {kind: ServiceAccount, name: stores, namespace: prod}
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stores-dtkv-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stores-dtkv-operator}
subjects:
  - {kind: ServiceAccount, name: stores, namespace: prod}
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stores-dtkv-operator-lease
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stores-dtkv-operator-lease}
subjects:
  - {kind: ServiceAccount, name: stores, namespace: prod}
---
# Source: dtkv-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
spec:
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: dtkv-operator
      app.kubernetes.io/instance: stores
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        team: stores
        app.kubernetes.io/name: dtkv-operator
        app.kubernetes.io/instance: stores
        app.kubernetes.io/component: operator
        app.kubernetes.io/version: "0.24.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: dtkv-operator-0.24.0
      annotations:
        kubectl.kubernetes.io/default-container: operator
        note: hello
    spec:
      serviceAccountName: stores
      automountServiceAccountToken: true
      enableServiceLinks: false
      # On SIGTERM, the operator finishes running steps and releases its Lease.
      terminationGracePeriodSeconds: 30
      imagePullSecrets:
        - name: registry
      priorityClassName: system-cluster-critical
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "registry.example/dtkv/operator:0.1.0-rc.1"
          imagePullPolicy: Always
          command: [/usr/bin/dtkv-operator]
          args:
            - run
            - --namespace=bank
            - --namespace=shop
            - --lease-namespace=prod
            - --lease-name=stores
            - --node-image=registry.example/dtkv/node
            - --concurrency=4
            - --log-level=info,kube=debug
            - --log-format=text
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: RUST_BACKTRACE
              value: "1"
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
      nodeSelector:
        kubernetes.io/os: linux
        pool: control
      tolerations:
        - key: control
          operator: Exists
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: pool
                operator: In
                values:
                - control
            weight: 1
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
---
# Source: dtkv-operator/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: dtkv-operator
      app.kubernetes.io/instance: stores
      app.kubernetes.io/component: operator
  podMetricsEndpoints:
    # Keeps the metrics' own label "namespace", which is that of the DtKvCluster.
    - {port: http, path: /metrics, interval: 15s, honorLabels: true}
---
# Source: dtkv-operator/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: stores-dtkv-operator-nodes
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
    release: prometheus
spec:
  namespaceSelector:
    matchNames: ["bank","shop"]
  selector:
    matchLabels:
      app.kubernetes.io/name: dtkv
      app.kubernetes.io/component: node
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_label_dtkv_dev_cluster], targetLabel: cluster}
        - {sourceLabels: [__meta_kubernetes_pod_label_dtkv_dev_node_id], targetLabel: node}
---
# Source: dtkv-operator/templates/prometheusrule.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.24.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.24.0
    release: prometheus
spec:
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
              They still serve, so answers may be wrong. Nothing is replaced until you choose the state to keep with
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
