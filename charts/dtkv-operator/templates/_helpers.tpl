{{/* Empty if `enabled` is false. Values of an older chart (`--reuse-values`) lack it. */}}
{{- define "dtkv-operator.isEnabled" -}}
{{- if ne (toString .Values.enabled) "false" }}true{{ end -}}
{{- end -}}

{{- define "dtkv-operator.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "dtkv-operator.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains (include "dtkv-operator.name" .) .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "dtkv-operator.name" .) | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "dtkv-operator.selectorLabels" -}}
app.kubernetes.io/name: dtkv-operator
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: operator
{{- end -}}

{{- define "dtkv-operator.labels" -}}
{{ include "dtkv-operator.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{- define "dtkv-operator.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "dtkv-operator.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- required "serviceAccount.name is needed when serviceAccount.create is false" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "dtkv-operator.lease" -}}
{{- default (include "dtkv-operator.fullname" .) .Values.lease.name -}}
{{- end -}}

{{/* The managed namespaces, as JSON. */}}
{{- define "dtkv-operator.namespaces" -}}
{{- if and .Values.watchAllNamespaces .Values.watchNamespaces -}}
{{- fail "watchAllNamespaces and watchNamespaces cannot be combined" -}}
{{- end -}}
{{- if .Values.watchAllNamespaces -}}
[]
{{- else -}}
{{- default (list .Release.Namespace) .Values.watchNamespaces | sortAlpha | uniq | toJson -}}
{{- end -}}
{{- end -}}

{{/* The namespaces in the values that were deleted, as JSON. They get no roles, which would fail the whole upgrade.
Without an API server, as under `helm template`, `lookup` finds not even the release's namespace, and none counts. */}}
{{- define "dtkv-operator.missingNamespaces" -}}
{{- $missing := list -}}
{{- $named := default list .Values.rbac.secretNamespaces -}}
{{- if not .Values.watchAllNamespaces -}}
{{- $named = concat (default list .Values.watchNamespaces) (default list .Values.rbac.keyspaceNamespaces) -}}
{{- end -}}
{{- $others := without $named "*" .Release.Namespace | uniq -}}
{{- if and .Release.IsUpgrade .Values.rbac.create $others -}}
{{- if lookup "v1" "Namespace" "" .Release.Namespace -}}
{{- range $others -}}
{{- if ne (lookup "v1" "Namespace" "" . | dig "status" "phase" "") "Active" -}}
{{- $missing = append $missing . -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $missing -}}
{{- end -}}

{{/* Permissions of the operator in managed namespaces. */}}
{{- define "dtkv-operator.rules" -}}
# It creates and deletes the clusters of restore tests, the rights of its backup pods, and the backups of schedules.
- apiGroups: [dtkv.dev]
  resources: [dtkvaccesses, dtkvbackups, dtkvclusters]
  verbs: [get, list, watch, create, delete]
- apiGroups: [dtkv.dev]
  resources: [dtkvaccesses, dtkvbackups]
  verbs: [patch]
{{ include "dtkv-operator.keyspaceRules" false }}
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
{{- end -}}

{{/* Permissions for DtKvKeyspace objects. Takes whether to include their ConfigMaps. */}}
{{- define "dtkv-operator.keyspaceRules" -}}
- apiGroups: [dtkv.dev]
  resources: [dtkvkeyspaces]
  verbs: [list, watch]
- apiGroups: [dtkv.dev]
  resources: [dtkvkeyspaces/status]
  verbs: [patch]
{{- if . }}
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, create, patch]
{{- end }}
{{- end -}}

{{/* Permissions for certificates. */}}
{{- define "dtkv-operator.secretRules" -}}
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch]
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [get, create, patch, delete]
- apiGroups: [cert-manager.io]
  resources: [issuers]
  verbs: [get]
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
# OpenShift requires this to change the owners of the CA.
- apiGroups: [""]
  resources: [configmaps, secrets]
  verbs: [delete]
{{- end }}
{{- end -}}

{{/* An image with global.imageRegistry, unless it has a registry. Takes a list: the chart and the image. */}}
{{- define "dtkv-operator.inRegistry" -}}
{{- $registry := (default dict (first .).Values.global).imageRegistry -}}
{{- $image := last . | trimPrefix "localhost/" -}}
{{- if and $registry (not (regexMatch "^[^/]*[.:][^/]*/" $image)) -}}
{{- printf "%s/%s" (trimSuffix "/" $registry) $image -}}
{{- else -}}
{{- last . -}}
{{- end -}}
{{- end -}}

{{- define "dtkv-operator.image" -}}
{{- $repository := include "dtkv-operator.inRegistry" (list . .Values.image.repository) -}}
{{- with .Values.image.digest -}}
{{- printf "%s@%s" $repository . -}}
{{- else -}}
{{- printf "%s:%s" $repository (default .Chart.AppVersion .Values.image.tag) -}}
{{- end -}}
{{- end -}}

{{/* Pull secrets without duplicates; values may be names or objects. */}}
{{- define "dtkv-operator.pullSecrets" -}}
{{- $names := list -}}
{{- $shared := default list (default dict .Values.global).imagePullSecrets -}}
{{- range concat $shared (default list .Values.image.pullSecrets) -}}
{{- if kindIs "string" . }}{{ $names = append $names . }}{{ else }}{{ $names = append $names .name }}{{ end -}}
{{- end -}}
{{- range uniq $names }}
- name: {{ . }}
{{- end -}}
{{- end -}}

{{/* Repeats the defaults of values.yaml, because values of an older chart lack them. */}}
{{- define "dtkv-operator.podSecurityContext" -}}
{{- $id := 65532 -}}
{{- $context := dict "runAsNonRoot" true "runAsUser" $id "runAsGroup" $id "fsGroup" $id -}}
{{- $_ := set $context "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- if hasKey .Values "podSecurityContext" }}{{ $context = deepCopy .Values.podSecurityContext }}{{ end -}}
{{- $isOpenShift := .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- if or (eq (toString .Values.userIds) "assigned") (and $isOpenShift (ne (toString .Values.userIds) "fixed")) -}}
{{- range $field := list "runAsUser" "runAsGroup" "fsGroup" -}}
{{- if eq (toString (get $context $field)) (toString $id) }}{{ $_ := unset $context $field }}{{ end -}}
{{- end -}}
{{- end -}}
{{- toYaml $context -}}
{{- end -}}

{{- define "dtkv-operator.securityContext" -}}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true -}}
{{- $_ := set $context "capabilities" (dict "drop" (list "ALL")) -}}
{{- if hasKey .Values "securityContext" }}{{ $context = .Values.securityContext }}{{ end -}}
{{- toYaml $context -}}
{{- end -}}
