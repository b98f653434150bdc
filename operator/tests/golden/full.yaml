apiVersion: v1
data:
  dtkv-a4ef8cc289909786.toml: |
    # Made by dtkv-operator of spec.settings; changes made here are lost.

    [listen]
    client = "0.0.0.0:9332"
    http = "0.0.0.0:9333"
    insecure_plaintext = "true"
    peer = "0.0.0.0:9331"

    [log]
    format = "json"

    [node]
    data_dir = "/var/lib/dtkv/data"
    handover_timeout_ms = "30000"

    [raft]
    park_after_ms = "0"
  specification.json: "{\"version\":\"1.2.3\",\"image\":\"registry.example:5000/dtkv/node\",\"imagePullPolicy\":\"Always\",\"imagePullSecrets\":[{\"name\":\"pull\"}],\"nodes\":5,\"groups\":{\"count\":64,\"replicas\":3},\"storage\":{\"size\":\"100Gi\",\"storageClassName\":\"fast\",\"whenScaled\":\"Delete\",\"whenDeleted\":\"Delete\"},\"resources\":{\"limits\":{\"memory\":\"8Gi\"},\"requests\":{\"cpu\":\"2\",\"memory\":\"8Gi\"}},\"placement\":{\"topologyKey\":\"example.com/room\",\"enforcement\":\"Preferred\",\"nodeSelector\":{\"disk\":\"ssd\"},\"tolerations\":[{\"effect\":\"NoSchedule\",\"key\":\"dedicated\",\"operator\":\"Equal\",\"value\":\"dtkv\"}],\"affinity\":{\"nodeAffinity\":{\"requiredDuringSchedulingIgnoredDuringExecution\":{\"nodeSelectorTerms\":[{\"matchExpressions\":[{\"key\":\"cpu\",\"operator\":\"In\",\"values\":[\"arm\"]}]},{\"matchExpressions\":[{\"key\":\"cpu\",\"operator\":\"In\",\"values\":[\"x86\"]}]}]}}},\"priorityClassName\":\"important\"},\"rebalance\":{\"mode\":\"Automatic\",\"maxConcurrentMoves\":2,\"maxConcurrentMovesPerNode\":1,\"balanceLeaders\":true,\"tolerancePercent\":10},\"upgrade\":{\"strategy\":\"RollingUpdate\",\"minReadySeconds\":10,\"leaderEvictionTimeoutSeconds\":600,\"onEvictionTimeout\":\"Wait\"},\"recovery\":{\"replaceLostNodes\":\"WhenVolumeLost\",\"nodeDownSeconds\":1800,\"maxConcurrentReplacements\":1},\"settings\":{\"log.format\":\"json\",\"node.handover_timeout_ms\":\"30000\",\"raft.park_after_ms\":\"0\"},\"podTemplate\":{\"metadata\":{\"labels\":{\"team\":\"shop\"},\"annotations\":{\"note\":\"hello\"}},\"spec\":{\"runtimeClassName\":\"gvisor\"}},\"paused\":false}"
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
  ownerReferences:
  - apiVersion: dtkv.dev/v1alpha1
    controller: true
    kind: DtKvCluster
    name: orders
    uid: c-uid
spec:
  accessModes:
  - ReadWriteOnce
  resources:
    requests:
      storage: 100Gi
  storageClassName: fast
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    dtkv.dev/revision: bc9831c28451cd4b
    note: hello
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: dtkv-operator
    app.kubernetes.io/name: dtkv
    dtkv.dev/cluster: orders
    dtkv.dev/node-id: "2"
    team: shop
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
          - key: cpu
            operator: In
            values:
            - arm
          - key: example.com/room
            operator: In
            values:
            - zone-b
        - matchExpressions:
          - key: cpu
            operator: In
            values:
            - x86
          - key: example.com/room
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
    image: registry.example:5000/dtkv/node:1.2.3
    imagePullPolicy: Always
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
      limits:
        memory: 8Gi
      requests:
        cpu: "2"
        memory: 8Gi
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
  imagePullSecrets:
  - name: pull
  nodeSelector:
    disk: ssd
    kubernetes.io/os: linux
  priorityClassName: important
  restartPolicy: Always
  runtimeClassName: gvisor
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
  - effect: NoSchedule
    key: dedicated
    operator: Equal
    value: dtkv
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
      - key: dtkv-a4ef8cc289909786.toml
        path: dtkv.toml
      name: orders-config
    name: config
