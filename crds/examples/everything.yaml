# All fields but bootstrap, which is in restore.yaml. Only version is required.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: everything
spec:
  version: 0.27.0
  image: registry.example/dtkv/node
  imagePullPolicy: IfNotPresent
  imagePullSecrets:
    - name: registry
  nodes: 5
  autoscale:
    maxNodes: 12
    machineWaitSeconds: 900
  splits:
    size: 1Gi
    memoryPercent: 25
    busySeconds: 600
  groups:
    count: 64 # can grow
    replicas: 3
  storage:
    size: 100Gi # can grow
    storageClassName: fast-ssd
    whenScaled: Delete
    whenDeleted: Retain
  resources:
    requests:
      cpu: "2"
      memory: 8Gi
    limits:
      memory: 8Gi
  placement:
    topologyKey: topology.kubernetes.io/zone
    enforcement: Preferred
    nodeSelector:
      disk: nvme
    tolerations:
      - key: dedicated
        operator: Equal
        value: stores
        effect: NoSchedule
    affinity:
      nodeAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 10
            preference:
              matchExpressions:
                - key: generation
                  operator: In
                  values: [new]
    priorityClassName: stores
  rebalance:
    mode: Automatic
    maxConcurrentMoves: 2
    maxConcurrentMovesPerNode: 1
    balanceLeaders: true
    tolerancePercent: 10
  leaders:
    zonePriorities:
      zone-a: 2
    nodePriorities:
      "3": 0
  upgrade:
    strategy: RollingUpdate
    minReadySeconds: 10
    leaderEvictionTimeoutSeconds: 600
    onEvictionTimeout: Wait
    maxNodes: 5
  recovery:
    replaceLostNodes: WhenVolumeLost
    nodeDownSeconds: 1800
    maxConcurrentReplacements: 1
  settings:
    raft.snapshot_bytes_per_second: 200MiB
    log.format: json
  external:
    type: LoadBalancer
    hostTemplate: "{node}.kv.example.com"
    port: 9332
    annotations:
      external-dns.alpha.kubernetes.io/hostname: "{node}.kv.example.com"
    trafficPolicy: Cluster
    loadBalancerClass: example.com/internal
    loadBalancerSourceRanges:
      - 192.0.2.0/24
  tls:
    mode: Required
    issuerRef: # or caSecretName: company-ca; without both, the operator creates a CA
      name: company
      kind: ClusterIssuer
      group: cert-manager.io
    extraNames:
      - kv.example.com
    omitShortNames: true
    keyType: Rsa2048
  access:
    mode: Enforce
    oidc:
      url: https://login.example.com/realms/corp
      audiences: [dtkv-console, dtkv-cli]
      userClaim: email
      groupsClaim: groups
      trustUnverifiedEmail: false
      keys: '{"keys": []}' # only if nodes cannot reach the provider; otherwise ca can name its CAs
    revokedCertificates: [3f8a6c1e9b07d2545e1f0c7a92b48d36a4c07be19f3d2a68c5d90e47b1a2f683]
  keyspaces:
    - namespace: shop
      quota: 20Gi
      shards: 32
      defaultRateLimits: {operationsPerSecond: 1000, bytesPerSecond: 10Mi}
      maxRateLimits: {operationsPerSecond: 5000, bytesPerSecond: 50Mi}
  podTemplate:
    metadata:
      labels:
        team: shop
      annotations:
        note: orders of the shop
    spec:
      runtimeClassName: runc
      containers:
        - name: node
          env:
            - name: RUST_BACKTRACE
              value: "1"
          volumeMounts:
            - name: scratch
              mountPath: /tmp
      volumes:
        - name: scratch
          emptyDir: {}
  paused: false
