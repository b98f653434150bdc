# Three nodes, 16 groups of three replicas, 10Gi for each node.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata: {name: orders}
spec: {version: 0.24.0}
