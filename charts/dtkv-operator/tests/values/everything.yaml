watchNamespaces: [shop, bank]
replicaCount: 3
image:
  repository: registry.example/dtkv/operator
  tag: 0.1.0-rc.1
  pullPolicy: Always
  pullSecrets:
    - name: registry
nodeImage: registry.example/dtkv/node
logLevel: info,kube=debug
logFormat: text
concurrency: 4
extraEnv:
  - name: RUST_BACKTRACE
    value: "1"
rbac:
  keyspaceNamespaces: [team]
crds:
  keep: false
serviceAccount:
  name: stores
  annotations: {note: hello}
lease:
  name: stores
priorityClassName: system-cluster-critical
nodeSelector: {pool: control}
tolerations:
  - {key: control, operator: Exists}
affinity:
  nodeAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 1
        preference:
          matchExpressions:
            - {key: pool, operator: In, values: [control]}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: DoNotSchedule
podLabels: {team: stores}
podAnnotations: {note: hello}
networkPolicy:
  metricsFrom:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
monitoring:
  podMonitor:
    enabled: true
    interval: 15s
    labels: {release: prometheus}
  prometheusRule:
    enabled: true
    labels: {release: prometheus}
  dashboard:
    enabled: true
    annotations: {folder: Stores}
