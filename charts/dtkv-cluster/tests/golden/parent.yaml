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
    - ports:
        - {port: 9333, protocol: TCP}
---
# Source: dtkv-cluster/templates/extraobjects.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: 'stores-settings'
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
  image: mirror.example/dtkv/node
  imagePullSecrets:
  - name: registry
  - name: mirror
  version: 0.27.0
