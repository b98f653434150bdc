---
# Source: dtkv-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
automountServiceAccountToken: false
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
rules:
  # It creates and deletes the clusters of restore tests, the rights of its backup pods, and the backups of schedules.
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses, dtkvbackups, dtkvclusters]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses, dtkvbackups]
    verbs: [patch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces]
    verbs: [list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces/status]
    verbs: [patch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvnodes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [dtkv.dev]
    resources: [dtkvbackupschedules, dtkvrebalances, dtkvunsaferecoveries]
    verbs: [get, list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses/status, dtkvbackups/status, dtkvbackupschedules/status, dtkvclusters/status, dtkvnodes/status, dtkvrebalances/status, dtkvunsaferecoveries/status]
    verbs: [patch]
  # Required to set owner references if the admission plugin OwnerReferencesPermissionEnforcement is enabled.
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses/finalizers, dtkvbackups/finalizers, dtkvbackupschedules/finalizers, dtkvclusters/finalizers, dtkvnodes/finalizers]
    verbs: [update]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [dtkv-ca-bundles]
    verbs: [delete]
  # Services for clients outside the Kubernetes cluster are deleted when spec.external is removed.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, create, patch, delete]
  # The account with which kubectl dtkv operates a cluster.
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get, create]
  # A rollout checks that every quota admits the new pod.
  - apiGroups: [""]
    resources: [resourcequotas, limitranges]
    verbs: [list]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stores-dtkv-operator-lease
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [stores-dtkv-operator]
    verbs: [get, update]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stores-dtkv-operator}
subjects:
  - {kind: ServiceAccount, name: stores-dtkv-operator, namespace: prod}
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stores-dtkv-operator-lease
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stores-dtkv-operator-lease}
subjects:
  - {kind: ServiceAccount, name: stores-dtkv-operator, namespace: prod}
---
# Source: dtkv-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: stores-dtkv-operator
  namespace: prod
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: dtkv-operator
      app.kubernetes.io/instance: stores
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: dtkv-operator
        app.kubernetes.io/instance: stores
        app.kubernetes.io/component: operator
        app.kubernetes.io/version: "0.27.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: dtkv-operator-0.27.0
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: stores-dtkv-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      # On SIGTERM, the operator finishes running steps and releases its Lease.
      terminationGracePeriodSeconds: 30
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "localhost/dtkv/operator:0.27.0"
          imagePullPolicy: IfNotPresent
          command: [/usr/bin/dtkv-operator]
          args:
            - run
            - --namespace=prod
            - --lease-namespace=prod
            - --lease-name=stores-dtkv-operator
            - --node-image=localhost/dtkv/node
            - --concurrency=16
            - --log-level=info
            - --log-format=json
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
      nodeSelector:
        kubernetes.io/os: linux
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: dtkv-operator
              app.kubernetes.io/instance: stores
              app.kubernetes.io/component: operator
