{{- if and (include "dtkv-operator.isEnabled" .) .Values.rbac.create (not .Values.watchAllNamespaces) }}
{{- $name := printf "%s-%s-keyspaces" .Release.Namespace (include "dtkv-operator.fullname" .) }}
{{- $granted := default list .Values.rbac.keyspaceNamespaces }}
{{- $missing := include "dtkv-operator.missingNamespaces" . | fromJsonArray }}
{{- /* With clusterReader, an object in any namespace gets a status, which names what is missing. */}}
{{- range $scope := concat $granted (ternary (list "*") list (not (empty .Values.rbac.clusterReader))) | uniq }}
{{- if not (has $scope $missing) }}
{{- $role := ternary "ClusterRole" "Role" (eq $scope "*") }}
{{- range $kind := list $role (printf "%sBinding" $role) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  {{- if ne $scope "*" }}
  namespace: {{ quote $scope }}
  {{- end }}
  labels:
    {{- include "dtkv-operator.labels" $ | nindent 4 }}
{{- if eq $kind $role }}
rules:
  {{- include "dtkv-operator.keyspaceRules" (has $scope $granted) | nindent 2 }}
{{- else }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $role }}, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "dtkv-operator.serviceAccount" $ }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
