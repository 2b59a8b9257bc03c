{{- /* Replaces the outdated pods after Helm has changed the StatefulSet. Its rights are not hooks, because it may outlast `helm --timeout`. */ -}}
{{- $name := include "qaexchange.name" . }}
{{- $pods := list }}
{{- range until (int .Values.nodes) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
{{- define "qaexchange.rollMetadata" -}}
name: {{ .Release.Name }}-roll
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "qaexchange.labels" . | nindent 2 }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "qaexchange.rollMetadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "qaexchange.rollMetadata" . | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ quote $name }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: {{ toJson $pods }}
    verbs: [get, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: {{ toJson $pods }}
    verbs: [create]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-public]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-forming]
    verbs: [get, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "qaexchange.rollMetadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-roll}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-roll, namespace: {{ .Release.Namespace | quote }}}
{{- if not .Values.paused }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "qaexchange.rollMetadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  podFailurePolicy:  # start again if the Job's own machine is drained
    rules:
      - action: Ignore
        onPodConditions: [{type: DisruptionTarget, status: "True"}]
  template:
    {{- include "qaexchange.jobPod" (list . "roll") | nindent 4 }}
{{- end }}
