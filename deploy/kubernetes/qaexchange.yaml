# A three-node qaexchange cluster. See docs/kubernetes-manifest.md.
apiVersion: v1
kind: Service
metadata:
  name: qaexchange
  labels: {app.kubernetes.io/name: qaexchange}
spec:
  # Headless: gives each node the stable DNS name that its peers and its certificate use.
  clusterIP: None
  publishNotReadyAddresses: true  # nodes find each other before any of them is ready
  selector: {app.kubernetes.io/name: qaexchange}
  ports:
    - {name: api, port: 8101}
    - {name: raft, port: 7101}
---
apiVersion: v1
kind: Service
metadata:
  name: qaexchange-api
  labels: {app.kubernetes.io/name: qaexchange}
spec:
  # For clients: any ready node, which forwards to the leader (`qaexchange init --public qaexchange-api`).
  selector: {app.kubernetes.io/name: qaexchange}
  ports:
    - {name: api, port: 8101, targetPort: api, appProtocol: https}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: qaexchange
  labels: {app.kubernetes.io/name: qaexchange}
spec:
  maxUnavailable: 1  # keeps a quorum
  selector:
    matchLabels: {app.kubernetes.io/name: qaexchange}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: qaexchange
  labels: {app.kubernetes.io/name: qaexchange}
spec:
  serviceName: qaexchange
  replicas: 3  # raising this is not enough; also run `qaexchange node add`
  podManagementPolicy: Parallel  # the first pod cannot become ready without a quorum
  updateStrategy:
    type: OnDelete  # with Parallel, a rolling update stops a pod even while another is down, which loses the quorum
  selector:
    matchLabels: {app.kubernetes.io/name: qaexchange}
  template:
    metadata:
      labels: {app.kubernetes.io/name: qaexchange}
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:  # one machine failure must not take down two nodes
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: qaexchange}
      containers:
        - name: node
          image: qaexchange
          ports:
            - {name: api, containerPort: 8101}
            - {name: raft, containerPort: 7101}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: "2", memory: 2Gi}
            limits: {cpu: "2", memory: 8Gi}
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
            - {name: bundles, mountPath: /run/secrets/qaexchange, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: bundles
          secret: {secretName: qaexchange-bundles, defaultMode: 0440, optional: true}  # needed only on a new volume
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]  # with ReadWriteOncePod, some versions skip fsGroup, and the node cannot write
        resources:
          requests: {storage: 50Gi}
