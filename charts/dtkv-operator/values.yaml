# false renders nothing. For parent charts, with `condition: dtkv-operator.enabled`.
enabled: true

global:
  # Registry for images without one, including nodeImage. localhost does not count as a registry.
  imageRegistry: ""
  # Secrets for pulling the operator's image, in addition to image.pullSecrets. Node images are pulled with the secrets
  # of each cluster (spec.imagePullSecrets).
  imagePullSecrets: []

# Namespaces to manage DtKvClusters in; they must exist. Defaults to the namespace of the release.
watchNamespaces: []
# Manage all namespaces instead, with a ClusterRole. Clusters with TLS, also existing ones, then need
# rbac.secretNamespaces.
watchAllNamespaces: false

# Number of processes. One works, the others are on standby.
replicaCount: 2

image:
  repository: localhost/dtkv/operator
  # Defaults to the version of the chart.
  tag: ""
  # Digest like sha256:0123..., used instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets, as strings or as objects with a name.
  pullSecrets: []

# Image of store nodes, for clusters without spec.image. It cannot have a tag or digest: the version of each cluster is
# the tag.
nodeImage: localhost/dtkv/node

# error, warn, info, or a list like "info,kube=debug".
logLevel: info
# text or json.
logFormat: json
# Clusters to reconcile at the same time, per namespace.
concurrency: 16
# More environment variables for the operator, as a list of name and value.
extraEnv: []
# More arguments for `dtkv-operator run`; see its --help.
extraArgs: []
extraVolumes: []
extraVolumeMounts: []
# More objects for the release, as objects or strings. Templates in them are rendered.
extraObjects: []

crds:
  # Install and update the definitions (CRDs) of DtKV's objects. They belong to one release;
  # with several operators, set this to false in the others.
  install: true
  # Keep the definitions, and with them all clusters, when the release is uninstalled.
  keep: true

rbac:
  create: true
  # Let the operator read nodes, storage classes and persistent volumes of the Kubernetes cluster. Without this, it does
  # not know zones, cordoned or lost machines, or which volumes can grow. It also lets the operator read DtKvKeyspace
  # objects in all namespaces, and write their status.
  clusterReader: true
  # Let the operator keep certificates in Secrets of the managed namespaces; it cannot list them. Without this, clusters
  # have no TLS. With watchAllNamespaces, each namespace grants it instead: see operator/docs/security.md.
  secrets: true
  # With watchAllNamespaces: the namespaces in which this chart grants it. They must exist.
  secretNamespaces: []
  # Let the operator write one ConfigMap, dtkv-ca-bundles, in namespaces that it does not manage, so that applications
  # there get the CAs of their clusters. It is a ClusterRole, and so is only created together with clusterReader.
  caBundles: true
  # Other namespaces than the managed ones in which teams have DtKvKeyspace objects; they must exist. The operator writes
  # a ConfigMap for each object, so it may read and write all ConfigMaps there. ["*"] grants that in every namespace,
  # including kube-system.
  keyspaceNamespaces: []
  # Add permissions for the objects of DtKV to the roles view, edit and admin.
  aggregate: true

serviceAccount:
  create: true
  # Defaults to the name of the release.
  name: ""
  annotations: {}

lease:
  # Defaults to the name of the release. Operators that manage the same namespaces must share it.
  name: ""

resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}

# User and group ids of the operator and of store nodes. fixed: 65532. assigned: the Kubernetes cluster sets them, as
# OpenShift does. auto: assigned on OpenShift, except for clusters whose pods already run as 65532; fixed elsewhere.
# Before you set assigned for existing clusters, read "OpenShift" in operator/docs/install.md.
userIds: auto
# Security contexts of the operator's pod and its container. `null` removes a field.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

priorityClassName: ""
nodeSelector: {kubernetes.io/os: linux}
tolerations: []
affinity: {}
# By default, the pods are spread over machines.
topologySpreadConstraints: []
podLabels: {}
podAnnotations: {}

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Allow incoming connections only for metrics.
  enabled: true
  # Sources that may collect metrics, as a list of NetworkPolicy peers. Empty: all.
  metricsFrom: []

monitoring:
  podMonitor:
    # Requires the definitions (CRDs) of the Prometheus operator.
    enabled: false
    interval: 30s
    labels: {}
    # Also collect metrics from the nodes of all managed clusters.
    nodes: true
  prometheusRule:
    enabled: false
    labels: {}
  dashboard:
    # Create a ConfigMap for Grafana's sidecar.
    enabled: false
    labels: {grafana_dashboard: "1"}
    annotations: {}
