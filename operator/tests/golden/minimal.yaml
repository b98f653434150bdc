apiVersion: v1
data:
  dtkv-c7bad60cbec9c18f.toml: |
    # Made by dtkv-operator of spec.settings; changes made here are lost.

    [listen]
    client = "0.0.0.0:9332"
    http = "0.0.0.0:9333"
    insecure_plaintext = "true"
    peer = "0.0.0.0:9331"

    [node]
    data_dir = "/var/lib/dtkv/data"
    handover_timeout_ms = "60000"
  specification.json: "{\"version\":\"0.1.0\",\"imagePullPolicy\":\"IfNotPresent\",\"nodes\":3,\"groups\":{\"count\":16,\"replicas\":3},\"storage\":{\"size\":\"10Gi\",\"whenScaled\":\"Retain\",\"whenDeleted\":\"Retain\"},\"resources\":{},\"placement\":{\"topologyKey\":\"topology.kubernetes.io/zone\",\"enforcement\":\"Preferred\"},\"rebalance\":{\"mode\":\"Automatic\",\"maxConcurrentMoves\":2,\"maxConcurrentMovesPerNode\":1,\"balanceLeaders\":true,\"tolerancePercent\":10},\"upgrade\":{\"strategy\":\"RollingUpdate\",\"minReadySeconds\":10,\"leaderEvictionTimeoutSeconds\":600,\"onEvictionTimeout\":\"Wait\"},\"recovery\":{\"replaceLostNodes\":\"WhenVolumeLost\",\"nodeDownSeconds\":1800,\"maxConcurrentReplacements\":1},\"podTemplate\":{\"metadata\":{}},\"paused\":false}"
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: dtkv-operator
    app.kubernetes.io/name: dtkv
    dtkv.dev/cluster: orders
  name: orders-config
  namespace: shop
  ownerReferences:
  - apiVersion: dtkv.dev/v1alpha1
    controller: true
    kind: DtKvCluster
    name: orders
    uid: c-uid
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: dtkv-operator
    app.kubernetes.io/name: dtkv
    dtkv.dev/cluster: orders
  name: orders-peers
  namespace: shop
  ownerReferences:
  - apiVersion: dtkv.dev/v1alpha1
    controller: true
    kind: DtKvCluster
    name: orders
    uid: c-uid
spec:
  clusterIP: None
  ports:
  - name: peer
    port: 9331
    protocol: TCP
    targetPort: peer
  - name: client
    port: 9332
    protocol: TCP
    targetPort: client
  - name: http
    port: 9333
    protocol: TCP
    targetPort: http
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: node
    dtkv.dev/cluster: orders
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: dtkv-operator
    app.kubernetes.io/name: dtkv
    dtkv.dev/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: dtkv.dev/v1alpha1
    controller: true
    kind: DtKvCluster
    name: orders
    uid: c-uid
spec:
  ports:
  - name: client
    port: 9332
    protocol: TCP
    targetPort: client
  selector:
    app.kubernetes.io/component: node
    dtkv.dev/cluster: orders
  type: ClusterIP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: dtkv-operator
    app.kubernetes.io/name: dtkv
    dtkv.dev/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: dtkv.dev/v1alpha1
    controller: true
    kind: DtKvCluster
    name: orders
    uid: c-uid
spec:
  minAvailable: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      dtkv.dev/cluster: orders
---
apiVersion: dtkv.dev/v1alpha1
kind: DtKvNode
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: dtkv-operator
    app.kubernetes.io/name: dtkv
    dtkv.dev/cluster: orders
    dtkv.dev/node-id: "2"
  name: orders-2
  namespace: shop
  ownerReferences:
  - apiVersion: dtkv.dev/v1alpha1
    controller: true
    kind: DtKvCluster
    name: orders
    uid: c-uid
  uid: n-uid
spec:
  clusterRef:
    name: orders
  evictLeaders: false
  nodeId: 2
  offline: false
  replaces: 1
  replicas: 1
  zone: zone-b
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    dtkv.dev/cluster-id: 5d1a4b0e-6f1c-4f0e-9a55-0d2b8c1f7e21
    dtkv.dev/groups: "0"
    dtkv.dev/home: shop/orders
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/managed-by: dtkv-operator
    app.kubernetes.io/name: dtkv
    dtkv.dev/cluster: orders
    dtkv.dev/node-id: "2"
  name: data-orders-2
  namespace: shop
spec:
  accessModes:
  - ReadWriteOnce
  resources:
    requests:
      storage: 10Gi
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    dtkv.dev/revision: 2aea55388e3e8592
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: dtkv-operator
    app.kubernetes.io/name: dtkv
    dtkv.dev/cluster: orders
    dtkv.dev/node-id: "2"
  name: orders-2
  namespace: shop
  ownerReferences:
  - apiVersion: dtkv.dev/v1alpha1
    controller: true
    kind: DtKvNode
    name: orders-2
    uid: n-uid
spec:
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions:
          - key: topology.kubernetes.io/zone
            operator: In
            values:
            - zone-b
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - podAffinityTerm:
          labelSelector:
            matchLabels:
              app.kubernetes.io/component: node
              dtkv.dev/cluster: orders
          topologyKey: kubernetes.io/hostname
        weight: 100
  automountServiceAccountToken: false
  containers:
  - args:
    - run
    - --config
    - /etc/dtkv/dtkv.toml
    command:
    - /usr/bin/dtkv-node
    env:
    - name: DTKV_NODE_ID
      value: "2"
    - name: DTKV_LISTEN_ADVERTISED_PEER
      value: orders-2.orders-peers.shop.svc:9331
    - name: DTKV_LISTEN_ADVERTISED_CLIENT
      value: orders-2.orders-peers.shop.svc:9332
    image: dtkv/node:0.1.0
    imagePullPolicy: IfNotPresent
    livenessProbe:
      failureThreshold: 6
      httpGet:
        path: /healthz
        port: http
      periodSeconds: 10
      timeoutSeconds: 5
    name: node
    ports:
    - containerPort: 9331
      name: peer
      protocol: TCP
    - containerPort: 9332
      name: client
      protocol: TCP
    - containerPort: 9333
      name: http
      protocol: TCP
    readinessProbe:
      failureThreshold: 2
      httpGet:
        path: /readyz?joined&serving
        port: http
      periodSeconds: 2
      timeoutSeconds: 2
    resources:
      requests:
        cpu: 100m
        memory: 256Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
      runAsNonRoot: true
    startupProbe:
      failureThreshold: 1800
      httpGet:
        path: /healthz
        port: http
      periodSeconds: 2
      timeoutSeconds: 2
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
    - mountPath: /var/lib/dtkv
      name: data
    - mountPath: /etc/dtkv
      name: config
      readOnly: true
  enableServiceLinks: false
  hostname: orders-2
  nodeSelector:
    kubernetes.io/os: linux
  restartPolicy: Always
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  subdomain: orders-peers
  terminationGracePeriodSeconds: 120
  tolerations:
  - effect: NoExecute
    key: node.kubernetes.io/unreachable
    operator: Exists
  - effect: NoExecute
    key: node.kubernetes.io/not-ready
    operator: Exists
  volumes:
  - name: data
    persistentVolumeClaim:
      claimName: data-orders-2
  - configMap:
      items:
      - key: dtkv-c7bad60cbec9c18f.toml
        path: dtkv.toml
      name: orders-config
    name: config
