{{- $name := include "qaexchange.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "qaexchange.nodeLabels" . | nindent 4 }}
spec:
  # Headless: gives each node the stable DNS name that its peers and its certificate use.
  clusterIP: None
  publishNotReadyAddresses: true  # nodes find each other before any of them is ready
  selector:
    {{- include "qaexchange.nodeLabels" . | nindent 4 }}
  ports:
    - {name: api, port: 8101}
    - {name: raft, port: 7101}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-api
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "qaexchange.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  # For clients: any ready node, which forwards to the leader.
  type: {{ .Values.service.type }}
  {{- if eq .Values.service.type "LoadBalancer" }}
  externalTrafficPolicy: Local  # or kube-proxy would replace each client's address with a machine's
  {{- end }}
  selector:
    {{- include "qaexchange.nodeLabels" . | nindent 4 }}
  ports:
    - {name: api, port: {{ .Values.service.port }}, targetPort: api, appProtocol: https}
