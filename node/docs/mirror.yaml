# Mirrors the keyspace default.config of another site into the cluster orders of this namespace. mirror.md describes it.
# The rules keep other writers out, unless the cluster is open or the DtKvKeyspace lets them write.
# Both keyspaces must exist. The Secret has the CA of the source, and a token that may read there:
#   kubectl create secret generic mirror-source --from-file=ca.crt --from-file=token
apiVersion: v1
kind: ServiceAccount
metadata: {name: mirror}
---
apiVersion: dtkv.dev/v1alpha1
kind: DtKvAccess
metadata: {name: mirror}
spec:
  clusterRef: {name: orders}
  who:
    - serviceAccount: {name: mirror}
  allow:
    - {prefix: "", verbs: [read, write], keyspaces: [default.config]}
---
apiVersion: dtkv.dev/v1alpha1
kind: DtKvAccess
metadata: {name: mirror-readers}
spec:
  clusterRef: {name: orders}
  who:
    - serviceAccount: {name: shop}
  allow:
    - {prefix: "", verbs: [read], keyspaces: [default.config]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: mirror}
spec:
  # One stands by.
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: dtkv-mirror}
  template:
    metadata:
      labels: {app.kubernetes.io/name: dtkv-mirror}
    spec:
      serviceAccountName: mirror
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: dtkv-mirror}
      containers:
        - name: mirror
          image: localhost/dtkv/node:0.27.0
          command: [dtkv]
          args:
            - mirror
            - --keyspace=default.config
            - --endpoints=orders.a.example.com:9332
            - --credentials=/credentials/source
            - --to=orders.default.svc:9332
            - --to-credentials=/credentials/target
            - --metrics=0.0.0.0:9333
          ports:
            - {name: metrics, containerPort: 9333}
          readinessProbe:
            httpGet: {path: /metrics, port: metrics}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: source, mountPath: /credentials/source}
            - {name: target, mountPath: /credentials/target}
      volumes:
        - name: source
          secret: {secretName: mirror-source}
        - name: target
          projected:
            sources:
              - configMap: {name: dtkv-ca-bundles, items: [{key: orders.default.dtkv, path: ca.crt}]}
              - serviceAccountToken: {audience: orders.default.dtkv, path: token}
