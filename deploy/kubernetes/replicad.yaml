# A cluster of three nodes. It needs the secret `replicad`; docs/server/deployment.md has the steps.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: replicad
spec:
  # Before you lower this number, remove the last nodes from the layout.
  replicas: 3
  serviceName: replicad-nodes
  # No pod is ready without a quorum, so the pods must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  # A rolling update ignores the disruption budget, and can stop a pod while another is down.
  # Run the script `rollout` after you change the template.
  # The null removes the default that an existing StatefulSet has.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  selector:
    matchLabels: { app.kubernetes.io/name: replicad }
  template:
    metadata:
      labels: { app.kubernetes.io/name: replicad }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # With DoNotSchedule, a pod waits instead of sharing a zone or a machine.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: replicad }
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: replicad }
      # Compaction needs a stopped node. The file `compact` on the volume requests it.
      initContainers:
        - name: compact
          image: &image replicad:0.2.0 # Push the image to your registry, and name it here.
          command: [sh, -c, "if test -e compact; then rm compact && replicad compact --config /etc/replicad/node.toml; fi"]
          resources: &resources
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext: &security
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: &mounts
            - { name: config, mountPath: /etc/replicad, readOnly: true }
            - { name: data, mountPath: /var/lib/replicad }
      containers:
        - name: replicad
          image: *image
          args:
            - start
            - --config=/etc/replicad/node.toml
            - --ordinal=$(POD_NAME)
            - --advertise=$(POD_NAME).replicad-nodes:7101
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            # The service needs a moment to stop sending clients to a terminating pod.
            - { name: REPLICAD_TIMEOUTS__DRAIN_MS, value: "5000" }
            # About 70 % of the memory limit.
            - { name: REPLICAD_LIMITS__MAX_MEMORY_BYTES, value: "1500000000" }
            - { name: REPLICAD_LOG__FORMAT, value: json }
          ports:
            - { name: clients, containerPort: 7001 }
            - { name: peers, containerPort: 7101 }
            - { name: metrics, containerPort: 7201 }
          # A new pod opens its ports only after a member has invited it.
          startupProbe:
            httpGet: { path: /health, port: metrics }
            periodSeconds: 2
            failureThreshold: 90
          livenessProbe:
            httpGet: { path: /health, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /ready, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
          resources: *resources
          securityContext: *security
          volumeMounts: *mounts
      volumes:
        - name: config
          secret: { secretName: replicad, defaultMode: 288 } # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
# Gives each pod its name. The nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: replicad-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: replicad }
  ports:
    - { name: peers, port: 7101, targetPort: peers }
    - { name: metrics, port: 7201, targetPort: metrics }
---
# Sends clients to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: replicad
spec:
  # A cursor of SCAN is valid only on the node that returned it.
  sessionAffinity: ClientIP
  selector: { app.kubernetes.io/name: replicad }
  ports:
    - { name: clients, port: 7001, targetPort: clients }
---
# Also reaches nodes that are not ready. If all disks are full, they still serve reads and deletes.
apiVersion: v1
kind: Service
metadata:
  name: replicad-all
spec:
  publishNotReadyAddresses: true
  sessionAffinity: ClientIP
  selector: { app.kubernetes.io/name: replicad }
  ports:
    - { name: clients, port: 7001, targetPort: clients }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: replicad
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: replicad }
