# Every connection is encrypted, and clients may do only what DtKvAccess objects allow, like that in access.yaml.
# A new cluster has these modes by default.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata: {name: orders}
spec:
  version: 0.27.0
  tls: {mode: Required}
  access: {mode: Enforce}
  keyspaces: [{namespace: default}]
