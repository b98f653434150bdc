# Three small nodes and one shard. As the data grows, the operator splits shards and adds nodes.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata: {name: growing}
spec:
  version: 0.27.0
  autoscale: {maxNodes: 24}
  groups: {count: 1}
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {memory: 256Mi}
  storage: {size: 2Gi}
  keyspaces:
    - {namespace: dtkv, shards: 64}    # the namespace in which you apply this file
---
apiVersion: dtkv.dev/v1alpha1
kind: DtKvKeyspace
metadata: {name: carts}
spec:
  clusterRef: {name: growing}
  partitionDepth: 3
  maxShards: 64
  access: [{serviceAccount: "*", verbs: [read, write]}]    # all pods of this namespace
