# The keyspace config, on a cluster of three nodes with 10Gi each. Pods find it in the ConfigMap config-dtkv.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata: {name: orders}
spec:
  version: 0.27.0
  keyspaces: [{namespace: dtkv}]    # the namespace in which you apply this file
---
apiVersion: dtkv.dev/v1alpha1
kind: DtKvKeyspace
metadata: {name: config}
spec: {clusterRef: {name: orders},
  access: [{serviceAccount: "*", verbs: [read, write]}]}    # all pods of this namespace, and no others
