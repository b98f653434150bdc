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
  groups:
    replicas: 1
  nodes: 1
  version: 0.27.0
