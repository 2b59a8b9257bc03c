{{- $name := include "qaexchange.name" . }}
{{- if (.Values.serviceMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (include "qaexchange.labels" . | fromYaml) (.Values.serviceMonitor.labels | default dict) | toYaml | nindent 4 }}
spec:
  selector:  # the headless Service, which also lists the pods that are not ready
    matchLabels:
      {{- include "qaexchange.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: api
      scheme: https
      interval: 15s
      tlsConfig:
        serverName: {{ $name }}-api
        ca:
          configMap: {name: {{ $name }}-public, key: ca.pem}
      relabelings:  # the rules need one job per cluster, and an instance that outlasts a pod's address
        - {action: replace, targetLabel: job, replacement: "{{ .Release.Namespace }}/{{ $name }}"}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if (.Values.prometheusRule).enabled }}
{{- $docs := .Values.prometheusRule.docsUrl | default "docs" | trimSuffix "/" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (include "qaexchange.labels" . | fromYaml) (.Values.prometheusRule.labels | default dict) | toYaml | nindent 4 }}
spec:
  {{- /* A chart cannot read files outside its directory, so this is a copy of monitoring/rules.yml. */}}
  {{- .Files.Get "rules.yml" | replace "runbook_url: docs/" (printf "runbook_url: %s/" $docs) | nindent 2 }}
{{- end }}
