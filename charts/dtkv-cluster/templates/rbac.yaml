{{- $operator := default dict .Values.grantSecretsTo }}
{{- if and $operator.namespace (include "dtkv-cluster.isEnabled" .) }}
{{- $name := printf "%s-dtkv-secrets" (include "dtkv-cluster.name" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dtkv-cluster.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [cert-manager.io]
    resources: [issuers]
    verbs: [get]
  {{- $cluster := include "dtkv-cluster.name" . }}
  # Required to change the owners of the CA if the admission plugin OwnerReferencesPermissionEnforcement is enabled.
  - apiGroups: [""]
    resources: [configmaps, secrets]
    resourceNames: [{{ $cluster }}-ca, {{ $cluster }}-trust, {{ $cluster }}-access]
    verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dtkv-cluster.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - kind: ServiceAccount
    name: {{ default "dtkv-operator" $operator.serviceAccount | quote }}
    namespace: {{ quote $operator.namespace }}
{{- end }}
