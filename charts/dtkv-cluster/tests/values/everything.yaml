name: orders
labels: {team: shop}
annotations: {note: orders of the shop}
spec:
  version: 0.1.1
  nodes: 6
  groups: {count: 64, replicas: 3}
  storage: {size: 100Gi, storageClassName: fast-ssd, whenScaled: Delete, whenDeleted: Delete}
  resources:
    requests: {cpu: 2, memory: 8Gi}
    limits: {memory: 8Gi}
  placement:
    enforcement: Required
    nodeSelector: {disk: nvme}
    tolerations:
      - {key: dedicated, operator: Equal, value: stores, effect: NoSchedule}
  keyspaces: [{namespace: shop, quota: 20Gi, shards: 32}]
  settings: {log.format: json}
  podTemplate:
    spec: {runtimeClassName: runc}
networkPolicy:
  operatorLabels: {app.kubernetes.io/name: dtkv-operator, app.kubernetes.io/instance: stores}
  clientsFrom:
    - podSelector:
        matchLabels: {dtkv-client: "true"}
  metricsFrom:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
grantSecretsTo: {namespace: dtkv}
