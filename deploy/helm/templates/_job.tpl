{{/* The pod of a Job in node/ops/kubernetes. The argument is a list: the chart's context, and the Job's name. */}}
{{- define "qaexchange.jobPod" -}}
{{- $job := index . 1 -}}
{{- with index . 0 -}}
{{- $release := dict "name" .Release.Name "nodes" .Values.nodes "waitSeconds" .Values.waitSeconds -}}
{{- $_ := set $release "storageSize" .Values.storage.size -}}
{{- $_ := set $release "storageClass" (.Values.storage.className | default "") -}}
{{- $_ := set $release "config" (.Values.config | default dict) -}}
{{- $_ := set $release "publicNames" (include "qaexchange.publicNames" . | fromJsonArray) -}}
{{- $_ := set $release "restart" (.Values.restart | toJson) -}}
metadata:
  labels:
    {{- include "qaexchange.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $job }}
  annotations:
    # Not a variable, because Kubernetes would expand `$(…)` in the settings.
    qaexchange/release: {{ toJson $release | quote }}
    {{- with (.Values.jobs).podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  serviceAccountName: {{ .Release.Name }}-{{ $job }}
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  {{- include "qaexchange.pod" . | nindent 2 }}
  containers:
    - name: {{ $job }}
      {{- include "qaexchange.container" . | nindent 6 }}
      command: [python, -m, node.ops.kubernetes, {{ $job }}, /run/release/release.json]
      terminationMessagePolicy: FallbackToLogsOnError
      resources: {{ toJson (.Values.jobs).resources }}
      volumeMounts:
        - {name: release, mountPath: /run/release, readOnly: true}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: release
      downwardAPI:
        items:
          - path: release.json
            fieldRef: {fieldPath: "metadata.annotations['qaexchange/release']"}
    - name: tmp
      emptyDir: {medium: Memory}  # keeps the CA's key off the machine's disk
{{- end }}
{{- end }}
