---
# Source: dtkv-cluster/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: stores
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv
    app.kubernetes.io/instance: stores
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-cluster-0.27.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: node
      dtkv.dev/cluster: stores
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 9331, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: node
              dtkv.dev/cluster: stores
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: dtkv-operator
    - ports:
        - {port: 9332, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: node
              dtkv.dev/cluster: stores
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: dtkv-operator
        - podSelector:
            matchLabels:
              app: shop
        - podSelector:
            matchLabels: {app.kubernetes.io/component: backup, dtkv.dev/cluster: stores}
    - ports:
        - {port: 9333, protocol: TCP}
---
# Source: dtkv-cluster/templates/networkpolicy.yaml
# The cluster of a restore test has all data, and no clients.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: stores-restore-test
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv
    app.kubernetes.io/instance: stores
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-cluster-0.27.0
spec:
  podSelector:
    matchLabels: {dtkv.dev/cluster: stores-restore-test}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {dtkv.dev/cluster: stores-restore-test}
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: dtkv-operator
    - ports:
        - {port: 9333, protocol: TCP}
---
# Source: dtkv-cluster/templates/backupschedule.yaml
apiVersion: dtkv.dev/v1alpha1
kind: DtKvBackupSchedule
metadata:
  name: stores
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv
    app.kubernetes.io/instance: stores
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-cluster-0.27.0
spec:
  clusterRef: {name: stores}
  keep:
    days: 30
    last: 7
  restoreTest:
    every: 7d
  schedule: 0 3 * * *
  to:
    credentialsSecretName: bucket
    url: s3://backups/orders
---
# Source: dtkv-cluster/templates/cluster.yaml
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: stores
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv
    app.kubernetes.io/instance: stores
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-cluster-0.27.0
spec:
  bootstrap:
    backup:
      from:
        credentialsSecretName: bucket
        url: s3://backups/orders
      id: latest
  version: 0.27.0
