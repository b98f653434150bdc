{{- if and .Values.backup (include "dtkv-cluster.isEnabled" .) }}
{{- $_ := required "backup.to.url is required, like s3://bucket/dtkv" (dig "to" "url" "" .Values.backup) }}
apiVersion: dtkv.dev/v1alpha1
kind: DtKvBackupSchedule
metadata:
  name: {{ include "dtkv-cluster.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dtkv-cluster.labels" . | nindent 4 }}
spec:
  clusterRef: {name: {{ include "dtkv-cluster.name" . }}}
  {{- merge (deepCopy .Values.backup) (dict "schedule" "0 3 * * *") | toYaml | nindent 2 }}
{{- end }}
