{{/* The release's name starts the cluster's id and every object's name. */}}
{{- define "qaexchange.name" -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,30}[a-z0-9])?$" .Release.Name) -}}
{{- fail (printf "release name %q: use up to 32 lowercase letters, digits and hyphens, and begin with a letter" .Release.Name) -}}
{{- end -}}
{{- .Release.Name -}}
{{- end }}

{{- define "qaexchange.labels" -}}
app.kubernetes.io/name: qaexchange
app.kubernetes.io/instance: {{ include "qaexchange.name" . | quote }}
{{- end }}

{{/* Selects the nodes, but not the pods of the Jobs. */}}
{{- define "qaexchange.nodeLabels" -}}
{{ include "qaexchange.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "qaexchange.publicNames" -}}
{{- $service := printf "%s-api" .Release.Name -}}
{{- $qualified := printf "%s.%s" $service .Release.Namespace -}}
{{- $own := list $service $qualified (printf "%s.svc" $qualified) (printf "%s.svc.%s" $qualified .Values.clusterDomain) -}}
{{- concat $own (list "localhost" "127.0.0.1") (.Values.service.publicNames | default list) | uniq | toJson -}}
{{- end }}

{{/* The values that go into the nodes' bundles. */}}
{{- define "qaexchange.settings" -}}
{{- $names := include "qaexchange.publicNames" . | fromJsonArray -}}
{{- dict "config" (.Values.config | default dict) "publicNames" $names "restart" (.Values.restart | toJson) | toJson -}}
{{- end }}

{{/* What the nodes' and the Jobs' pods have in common. */}}
{{- define "qaexchange.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "qaexchange.container" -}}
{{- $repository := required "image.repository: set it to the image in your registry; see docs/kubernetes.md" .Values.image.repository -}}
{{- $tag := .Values.image.tag -}}
image: {{ printf "%s:%s" $repository (kindIs "string" $tag | ternary $tag (toJson $tag)) | quote }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
