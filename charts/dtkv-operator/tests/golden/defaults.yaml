---
# Source: dtkv-operator/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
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
  podSelector:
    matchLabels:
      app.kubernetes.io/name: dtkv-operator
      app.kubernetes.io/instance: stores
      app.kubernetes.io/component: operator
  # Outgoing traffic is not restricted, because a policy cannot select the API server.
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http, protocol: TCP}
---
# Source: dtkv-operator/templates/pdb.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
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
  maxUnavailable: 1
  # A process that is not ready does not block the drain of its machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: dtkv-operator
      app.kubernetes.io/instance: stores
      app.kubernetes.io/component: operator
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
# Source: dtkv-operator/templates/rbac-keyspaces.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-keyspaces
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
rules:
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces]
    verbs: [list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvkeyspaces/status]
    verbs: [patch]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-ca-bundles
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [dtkv-ca-bundles]
    verbs: [get, create, patch, delete]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-reader
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get, list]
  - apiGroups: [cert-manager.io]
    resources: [clusterissuers]
    verbs: [get]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-view
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses, dtkvaccesses/status, dtkvclusters, dtkvclusters/status, dtkvclusters/scale, dtkvnodes, dtkvnodes/status, dtkvrebalances, dtkvrebalances/status]
    verbs: [get, list, watch]
  - apiGroups: [dtkv.dev]
    resources: [dtkvbackups, dtkvbackups/status, dtkvbackupschedules, dtkvbackupschedules/status, dtkvkeyspaces, dtkvkeyspaces/status, dtkvunsaferecoveries, dtkvunsaferecoveries/status]
    verbs: [get, list, watch]
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prod-stores-dtkv-operator-edit
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [dtkv.dev]
    resources: [dtkvaccesses, dtkvbackups, dtkvbackupschedules, dtkvclusters, dtkvkeyspaces, dtkvrebalances, dtkvunsaferecoveries]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [dtkv.dev]
    resources: [dtkvclusters/scale]
    verbs: [update, patch]
  # For the annotations with which users drain a node.
  - apiGroups: [dtkv.dev]
    resources: [dtkvnodes]
    verbs: [patch]
---
# Source: dtkv-operator/templates/rbac-keyspaces.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: prod-stores-dtkv-operator-keyspaces
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prod-stores-dtkv-operator-keyspaces}
subjects:
  - {kind: ServiceAccount, name: stores-dtkv-operator, namespace: prod}
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: prod-stores-dtkv-operator-ca-bundles
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prod-stores-dtkv-operator-ca-bundles}
subjects:
  - {kind: ServiceAccount, name: stores-dtkv-operator, namespace: prod}
---
# Source: dtkv-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: prod-stores-dtkv-operator-reader
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: stores
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.27.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: dtkv-operator-0.27.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prod-stores-dtkv-operator-reader}
subjects:
  - {kind: ServiceAccount, name: stores-dtkv-operator, namespace: prod}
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
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [cert-manager.io]
    resources: [issuers]
    verbs: [get]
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
  replicas: 2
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
