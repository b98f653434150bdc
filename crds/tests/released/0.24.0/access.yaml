# Three clients may change the key order and all below it, in a keyspace and in all numbered groups.
# They may also read the prices in two groups.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvAccess
metadata: {name: checkout}
spec:
  clusterRef: {name: orders}
  who:
    - serviceAccount: {name: checkout} # in this namespace; for another one: {namespace: shop, name: checkout}
    - certificate: {secretName: alice} # the operator creates both Secrets
    - token: {secretName: legacy}
  allow:
    - {prefix: order, verbs: [read, write], keyspaces: [default.sales]}
    - {prefix: order, verbs: [read, write]}
    - {prefix: price, verbs: [read], groups: [1, 2]}
