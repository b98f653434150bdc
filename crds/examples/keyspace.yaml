# All that a team needs: a keyspace in the cluster of shared.yaml, and a pod that writes to it.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvKeyspace
metadata: {name: carts}
spec:
  clusterRef: {name: orders, namespace: dtkv}
  partitionDepth: 2
  maxShards: 64    # one shard now, and more when they are needed
  quota: 1Gi
  history: {age: 7d}    # who has changed what, and a way back
  access:
    - {serviceAccount: default, verbs: [read, write]}
---
apiVersion: v1
kind: Pod
metadata: {name: writer}
spec:
  restartPolicy: OnFailure
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: writer
      image: localhost/dtkv/node:0.27.0    # or that of your application
      command: [dtkv, put, -p, cart.alice.book, Emma]
      envFrom: [{configMapRef: {name: carts-dtkv}}]
      volumeMounts: [{name: dtkv, mountPath: /var/run/secrets/dtkv}]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
  volumes:
    - name: dtkv
      projected:
        sources:
          - configMap: {name: carts-dtkv}
          - serviceAccountToken: {audience: orders.dtkv.dtkv, path: token}    # CLUSTER.NAMESPACE.dtkv
