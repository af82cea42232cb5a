# Written by `kailash deploy`. It expects the Secret `@name@` with `key` and `cluster-token`.
apiVersion: v1
kind: ConfigMap
metadata: { name: "@name@", labels: @labels@ }
data:
  host.toml: |
@config@
---
apiVersion: v1
kind: Service
metadata: { name: "@name@", labels: &labels @labels@ }
spec:
  selector: *labels
  ports: @service_ports@
---
apiVersion: v1
kind: Service
metadata: { name: "@name@-peers", labels: &labels @labels@ }
spec:
  clusterIP: None
  # Members must find each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector: *labels
  ports: [{ name: cluster, port: 8471 }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: "@name@", labels: &labels @labels@ }
spec:
  podSelector: { matchLabels: *labels }
  policyTypes: [Ingress]
  ingress:
    - from: [{ podSelector: { matchLabels: *labels } }]
      ports: [{ port: 8471 }]
    # The pods of this namespace. Another policy can admit more, such as an ingress controller.
    - from: [{ podSelector: {} }]
      ports: @policy_ports@
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: "@name@", labels: &labels @labels@ }
spec:
  selector: { matchLabels: *labels }
  maxUnavailable: 1
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: "@name@", labels: &labels @labels@ }
spec:
  replicas: @replicas@
  serviceName: "@name@-peers"
  # The first pod is not ready before the other founders run.
  podManagementPolicy: Parallel
  selector: { matchLabels: *labels }
  template:
    metadata:
      labels: *labels
      # Restarts the pods when the config changes.
      annotations: { kailash/config: "@config_digest@" }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A host that its cluster needs stops later.
      terminationGracePeriodSeconds: @stop_timeout_s@
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        supplementalGroups: @groups@@sysctls@
        seccompProfile: { type: RuntimeDefault }
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{ matchExpressions: @node_terms@ }]
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: *labels } }
      containers:
        - name: kailash
          image: @image@
          env:
            - { name: KAILASH_CONFIG, value: /etc/kailash/host.toml }
            - { name: KAILASH_FIRST_KEY, value: "file:/run/secrets/key" }
          envFrom: [{ secretRef: { name: "@name@-env", optional: true } }]
          ports: [{ name: http, containerPort: 8470 }, { name: cluster, containerPort: 8471 }]
          # Neither probe that restarts a pod depends on another one.
          startupProbe: { httpGet: { path: /health, port: http }, periodSeconds: 1, failureThreshold: 600 }
          livenessProbe: { httpGet: { path: /health, port: http }, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /ready, port: http }, periodSeconds: 2, timeoutSeconds: 2 }
          resources:
            requests: { cpu: @cpu@, memory: @memory_mb@Mi }
            limits: @limits@
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
            privileged: @privileged@
            allowPrivilegeEscalation: @privileged@
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /etc/kailash }
            - { name: secrets, mountPath: /run/secrets }@device_mounts@
      volumes:
        - { name: config, configMap: { name: "@name@" } }
        - { name: secrets, secret: { secretName: "@name@", defaultMode: 288 } }@device_volumes@
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        volumeMode: Filesystem
        resources: { requests: { storage: @storage_mb@Mi } }
