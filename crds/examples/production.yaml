# The keyspace products on six nodes in three zones. It keeps serving if a zone fails or a node restarts.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: catalogue
spec:
  version: 0.27.0
  nodes: 6
  groups:
    count: 1 # numbered groups; this is the minimum
  storage:
    size: 100Gi
    storageClassName: fast-ssd
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  placement:
    enforcement: Required
    priorityClassName: stores
  recovery:
    replaceLostNodes: WhenDown
  keyspaces:
    - namespace: dtkv # the namespace in which you apply this file
---
apiVersion: dtkv.dev/v1alpha1
kind: DtKvKeyspace
metadata:
  name: products
spec:
  clusterRef: {name: catalogue}
  partitionDepth: 2
  maxShards: 64
  quota: 4Gi
  access:
    - {serviceAccount: catalogue, verbs: [read, write]}
