{{- with .Values.networkPolicy }}
{{- if and .enabled (include "dtkv-cluster.isEnabled" $) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dtkv-cluster.name" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "dtkv-cluster.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "dtkv-cluster.pods" $ | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 9331, protocol: TCP}
      from:
        {{- include "dtkv-cluster.insiders" $ | nindent 8 }}
    - ports:
        - {port: 9332, protocol: TCP}
      {{- with .clientsFrom }}
      from:
        {{- include "dtkv-cluster.insiders" $ | nindent 8 }}
        {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels: {app.kubernetes.io/component: backup, dtkv.dev/cluster: {{ include "dtkv-cluster.name" $ }}}
        {{- range $.Values.spec.keyspaces }}
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ quote .namespace }}}
        {{- end }}
      {{- end }}
    {{- if $.Values.spec.external }}
    - ports:
        - {port: 9334, protocol: TCP}
      {{- with .externalFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    - ports:
        - {port: 9333, protocol: TCP}
      {{- with .metricsFrom }}
      from:
        {{- include "dtkv-cluster.insiders" $ | nindent 8 }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- if (default dict $.Values.backup).restoreTest }}
{{- $test := printf "%.27s-restore-test" (include "dtkv-cluster.name" $) }}
---
# The cluster of a restore test has all data, and no clients.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dtkv-cluster.name" $ }}-restore-test
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "dtkv-cluster.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels: {dtkv.dev/cluster: {{ $test }}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {dtkv.dev/cluster: {{ $test }}}
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              {{- toYaml .operatorLabels | nindent 14 }}
    - ports:
        - {port: 9333, protocol: TCP}
      {{- with .metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
