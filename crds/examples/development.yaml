# The keyspace scratch on one node without replication, for experiments. Deleting the cluster deletes its data.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: playground
spec:
  version: 0.27.0
  nodes: 1
  groups:
    count: 4
    replicas: 1
  storage:
    size: 1Gi
    whenDeleted: Delete
  keyspaces:
    - namespace: dtkv # the namespace in which you apply this file
---
apiVersion: dtkv.dev/v1alpha1
kind: DtKvKeyspace
metadata:
  name: scratch
spec:
  clusterRef: {name: playground}
  access: [{serviceAccount: "*", verbs: [read, write]}]    # all pods of this namespace
