---
# Source: dtkv-cluster/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: orders
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-cluster-0.27.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: node
      dtkv.dev/cluster: orders
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 9331, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: node
              dtkv.dev/cluster: orders
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/instance: stores
              app.kubernetes.io/name: dtkv-operator
    - ports:
        - {port: 9332, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: node
              dtkv.dev/cluster: orders
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/instance: stores
              app.kubernetes.io/name: dtkv-operator
        - podSelector:
            matchLabels:
              dtkv-client: "true"
        - podSelector:
            matchLabels: {app.kubernetes.io/component: backup, dtkv.dev/cluster: orders}
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: "shop"}
    - ports:
        - {port: 9333, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: node
              dtkv.dev/cluster: orders
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/instance: stores
              app.kubernetes.io/name: dtkv-operator
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
---
# Source: dtkv-cluster/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: orders-dtkv-secrets
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-cluster-0.27.0
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [cert-manager.io]
    resources: [issuers]
    verbs: [get]
  # Required to change the owners of the CA if the admission plugin OwnerReferencesPermissionEnforcement is enabled.
  - apiGroups: [""]
    resources: [configmaps, secrets]
    resourceNames: [orders-ca, orders-trust, orders-access]
    verbs: [delete]
---
# Source: dtkv-cluster/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: orders-dtkv-secrets
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-cluster-0.27.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: orders-dtkv-secrets}
subjects:
  - kind: ServiceAccount
    name: "dtkv-operator"
    namespace: "dtkv"
---
# Source: dtkv-cluster/templates/cluster.yaml
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: orders
  namespace: prod
  labels:
    team: shop
    app.kubernetes.io/name: dtkv
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-cluster-0.27.0
  annotations:
    note: orders of the shop
spec:
  groups:
    count: 64
    replicas: 3
  keyspaces:
  - namespace: shop
    quota: 20Gi
    shards: 32
  nodes: 6
  placement:
    enforcement: Required
    nodeSelector:
      disk: nvme
    tolerations:
    - effect: NoSchedule
      key: dedicated
      operator: Equal
      value: stores
  podTemplate:
    spec:
      runtimeClassName: runc
  resources:
    limits:
      memory: 8Gi
    requests:
      cpu: 2
      memory: 8Gi
  settings:
    log.format: json
  storage:
    size: 100Gi
    storageClassName: fast-ssd
    whenDeleted: Delete
    whenScaled: Delete
  version: 0.1.1
