# false renders nothing. For parent charts, with `condition: dtkv-cluster.enabled`.
enabled: true

global:
  # Registry for spec.image if that has none. localhost does not count as a registry.
  imageRegistry: ""
  # Names of Secrets for pulling the image, in addition to spec.imagePullSecrets.
  imagePullSecrets: []

# Name of the DtKvCluster, at most 40 characters. Defaults to the name of the release.
name: ""
labels: {}
annotations: {}

# The specification of the DtKvCluster. `kubectl explain dtkv.spec` describes all fields and their defaults: 3 nodes, 3
# replicas, volumes of 10Gi, and 16 numbered groups.
#
# If nodes is not set here, upgrades keep the number from `kubectl scale dtkv NAME --replicas=5`.
#   keyspaces:                           # the namespaces that may have DtKvKeyspace objects, and their totals
#     - {namespace: shop, quota: 20Gi, shards: 32}
#     - {namespace: batch, maxRateLimits: {operationsPerSecond: 2000, bytesPerSecond: 20Mi}}
#   nodes: 5
#   groups: {count: 1, replicas: 3}      # numbered groups can grow, never shrink; replicas also applies to keyspaces
#   storage: {size: 100Gi}               # can grow, never shrink
#   autoscale: {maxNodes: 9}             # adds nodes before memory or disk is full
#   leaders:                             # priorities from 0 to 100; the default is 1
#     zonePriorities: {zone-a: 2}        # leaders in this zone
#     nodePriorities: {"3": 0}           # none on node 3, unless no other node can lead
#   tls: {mode: Optional}                # admits plaintext; a new cluster is Required
#   access: {mode: "Off"}                # admits every client; a new cluster is Enforce
#   bootstrap:                           # a new cluster restores the newest backup, or starts empty if there is none
#     backup: {from: {url: "s3://bucket/orders", credentialsSecretName: bucket}, id: latest, optional: true}
spec:
  # Version of DtKV. Defaults to that of the chart.
  version: ""

# The specification of a DtKvBackupSchedule, without clusterRef; `kubectl explain dtkvbs.spec` describes all fields.
# Empty: no backups.
#   to: {url: "s3://bucket/orders", credentialsSecretName: bucket}
#   schedule: "0 3 * * *"                # the default
#   keep: {last: 7, days: 30}
#   restoreTest: {every: 7d}
backup: {}

# Lets an operator that manages all namespaces keep certificates in Secrets of this one. TLS needs that.
grantSecretsTo:
  # Namespace of the operator. Empty grants nothing.
  namespace: ""
  serviceAccount: dtkv-operator

networkPolicy:
  # Allow only the nodes themselves and the operator to connect to the port for other nodes.
  enabled: true
  # Labels of the operator's pods, in any namespace.
  operatorLabels: {app.kubernetes.io/name: dtkv-operator}
  # Sources that may connect to the port for clients, as a list of NetworkPolicy peers. Empty: all. The namespaces in
  # spec.keyspaces are added.
  clientsFrom: []
  # Sources that may connect to the port for clients outside the Kubernetes cluster, which is open with spec.external.
  # Empty: all. The policy sees the addresses of clients only with spec.external.trafficPolicy: Local.
  externalFrom: []
  # Sources that may collect metrics. Empty: all.
  metricsFrom: []

# More objects for the release, as objects or strings. Templates in them are rendered.
extraObjects: []
