{{- $name := include "qaexchange.name" . }}
{{- $accountAnnotations := (.Values.serviceAccount).annotations | default dict }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-node
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "qaexchange.labels" . | nindent 4 }}
  {{- with $accountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
# Only the init container `permit` has a token of that account.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-node
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "qaexchange.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-forming]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-node
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "qaexchange.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-node}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-node, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "qaexchange.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1  # keeps a quorum
  selector:
    matchLabels:
      {{- include "qaexchange.nodeLabels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "qaexchange.labels" . | nindent 4 }}
spec:
  serviceName: {{ quote $name }}
  replicas: {{ .Values.nodes }}
  podManagementPolicy: Parallel  # the first pod cannot become ready without a quorum
  updateStrategy:
    type: OnDelete  # the Job `roll` replaces the pods; a rolling update would stop one while another is down
  selector:
    matchLabels:
      {{- include "qaexchange.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "qaexchange.nodeLabels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: node
        checksum/settings: {{ include "qaexchange.settings" . | sha256sum | quote }}
        # A pod gets its account's role only when it is created.
        checksum/service-account: {{ toJson $accountAnnotations | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      terminationGracePeriodSeconds: 60
      serviceAccountName: {{ $name }}-node
      automountServiceAccountToken: false
      {{- include "qaexchange.pod" . | nindent 6 }}
      {{- if or .Values.spreadBy .Values.nodeAffinity }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        {{- if .Values.spreadBy }}
        podAntiAffinity:  # one failure must not take down two nodes
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ quote .Values.spreadBy }}
              labelSelector:
                matchLabels:
                  {{- include "qaexchange.nodeLabels" . | nindent 18 }}
        {{- end }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      initContainers:
        # A node sees only its own bundle. A subPath would do that too, but it breaks when the Secret changes.
        - name: bundle
          {{- include "qaexchange.container" . | nindent 10 }}
          command: [sh, -ec, 'cp -f "/run/bundles/n$((${POD_NAME##*-} + 1)).tar.gz" /run/bundle/']
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: bundles, mountPath: /run/bundles, readOnly: true}
            - {name: bundle, mountPath: /run/bundle}
        {{- if not .Values.paused }}
        # Lets the first volume of each node start a new exchange (node/ops/kubernetes/permit.py).
        - name: permit
          {{- include "qaexchange.container" . | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              umask 077
              node="n$((${POD_NAME##*-} + 1))"
              if [ -e "/run/forming/$node" ]; then
                exec python -m node.ops.kubernetes permit {{ $name }}-forming "$node"
              fi
          workingDir: /var/lib/qaexchange
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/qaexchange}
            - {name: forming, mountPath: /run/forming, readOnly: true}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: tmp, mountPath: /tmp}
        {{- end }}
      containers:
        - name: node
          {{- include "qaexchange.container" . | nindent 10 }}
          env:
            - {name: QAEXCHANGE_REPLACE, value: "yes"}
            - {name: QAEXCHANGE_FORMING, value: /nonexistent}  # only `permit` lets a volume form a cluster
            {{- if .Values.paused }}
            - {name: QAEXCHANGE_PAUSED, value: "yes"}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with (.Values.s3).existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: api, containerPort: 8101}
            - {name: raft, containerPort: 7101}
          resources: {{ toJson .Values.resources }}
          lifecycle:
            preStop:  # let the Service stop sending new connections first
              exec: {command: [sleep, "5"]}
          startupProbe:  # allow an hour for replaying a long log
            httpGet: {path: /livez, port: api, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:  # allow five minutes for restarting from the leader's snapshot
            httpGet: {path: /livez, port: api, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 30
          readinessProbe:  # ready: a leader with a quorum, or a follower that has caught up
            httpGet: {path: /health/caught-up, port: api, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 3
          volumeMounts:
            - {name: data, mountPath: /var/lib/qaexchange}
            - {name: bundle, mountPath: /run/secrets/qaexchange, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: bundles
          secret:
            secretName: {{ $name }}-nodes
            defaultMode: 288  # 0440
        - name: bundle
          emptyDir: {medium: Memory}
        - name: forming
          configMap: {name: {{ $name }}-forming, optional: true}  # deleted once the cluster has formed
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap:
                  name: kube-root-ca.crt
                  items: [{key: ca.crt, path: ca.crt}]
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]  # with ReadWriteOncePod, some versions skip fsGroup, and the node cannot write
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
