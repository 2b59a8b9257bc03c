{{- /* Restores the newest backup in a scratch directory. It needs the bucket, but none of the exchange's keys. */ -}}
{{- $name := include "qaexchange.name" . }}
{{- if (.Values.drill).enabled }}
{{- if eq (toString ((.Values.config).backup).to) "none" }}
{{- fail "drill.enabled: there is no backup to test, because config.backup.to is none" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-drill
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "qaexchange.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.drill.schedule }}
  timeZone: Asia/Shanghai
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      ttlSecondsAfterFinished: 86400  # or the CronJob would keep a failed Job, and its alert, for ever
      activeDeadlineSeconds: {{ int .Values.drill.deadlineSeconds }}  # a drill that hangs would prevent all later ones
      template:
        metadata:
          labels:
            {{- include "qaexchange.labels" . | nindent 12 }}
            app.kubernetes.io/component: drill
          {{- with (.Values.jobs).podAnnotations }}
          annotations: {{ toJson . }}
          {{- end }}
        spec:
          serviceAccountName: {{ $name }}-node  # for its role in the bucket
          automountServiceAccountToken: false
          restartPolicy: Never
          {{- include "qaexchange.pod" . | nindent 10 }}
          containers:
            - name: drill
              {{- include "qaexchange.container" . | nindent 14 }}
              command:
                - sh
                - -ec
                - |
                  umask 077
                  mkdir -p data/secrets/tls
                  cp /run/public/cluster.toml .
                  cp /run/public/ca.pem data/secrets/tls
                  exec qaexchange backup drill --in .
              workingDir: /var/lib/qaexchange
              {{- with .Values.extraEnv }}
              env: {{ toJson . }}
              {{- end }}
              {{- with (.Values.s3).existingSecret }}
              envFrom:
                - secretRef: {name: {{ quote . }}}
              {{- end }}
              terminationMessagePolicy: FallbackToLogsOnError
              resources: {{ toJson .Values.drill.resources }}
              volumeMounts:
                - {name: scratch, mountPath: /var/lib/qaexchange}
                - {name: public, mountPath: /run/public, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - name: scratch
              emptyDir: {sizeLimit: {{ .Values.drill.scratchSize }}}
            - name: public
              configMap: {name: {{ $name }}-public}
            - name: tmp
              emptyDir: {}
{{- end }}
