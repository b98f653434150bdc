# A cluster for two teams, who create keyspaces like that in keyspace.yaml and cannot read each other's.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata: {name: orders}
spec:
  version: 0.27.0
  keyspaces:
    - {namespace: dtkv}    # as in minimal.yaml
    - {namespace: shop, quota: 2Gi, shards: 32}
    - {namespace: bank, quota: 1Gi, shards: 4}
