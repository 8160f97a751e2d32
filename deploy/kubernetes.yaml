# Three dispatchers with replicated queues. They need three NATS servers with JetStream and a password, your own build
# of deploy/Dockerfile, and a Secret named "trunkline" with the keys "token" and "nats-url". See docs/deployment.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: trunkline
data:
  # While "shutdownDelay" is unset, keep the preStop hook below.
  trunkline.json: |
    {
      "listen": ["tcp://0.0.0.0:7400"],
      "http": {
        "address": "0.0.0.0:7480",
        "hosts": [
          "trunkline",
          "trunkline.${POD_NAMESPACE:-default}",
          "trunkline.${POD_NAMESPACE:-default}.svc",
          "trunkline.${POD_NAMESPACE:-default}.svc.cluster.local",
          "trunkline-0.trunkline-nodes",
          "trunkline-1.trunkline-nodes",
          "trunkline-2.trunkline-nodes"
        ]
      },
      "dataDirectory": "/var/lib/trunkline",
      "tokens": ["${file:/run/secrets/trunkline/token}"],
      "access": { "roles": {}, "audit": { "file": "/var/lib/trunkline/audit.log" } },
      "shutdownDelay": "5s",
      "cluster": {
        "name": "trunkline",
        "node": "${POD_NAME}",
        "address": "tcp://${POD_NAME}.trunkline-nodes:7400",
        "home": ["trunkline-0", "trunkline-1", "trunkline-2"],
        "replicas": 3,
        "nats": ["${file:/run/secrets/trunkline/nats-url}"]
      },
      "services": [
        { "code": 1001, "name": "prices", "keep": "last" },
        {
          "code": 4001,
          "name": "jobs",
          "kind": "queue",
          "maxDeliveries": 10,
          "deadLetter": 4002
        },
        { "code": 4002, "name": "failed jobs", "kind": "queue" }
      ],
      "acknowledge": [
        { "finding": "unencrypted", "listener": "tcp://0.0.0.0:7400", "reason": "private network" },
        { "finding": "unencrypted", "listener": "http", "reason": "private network" },
        { "finding": "unencrypted", "listener": "nats", "reason": "private network" }
      ]
    }
---
# Clients connect to this service.
apiVersion: v1
kind: Service
metadata:
  name: trunkline
spec:
  selector:
    app.kubernetes.io/name: trunkline
  ports:
    - { name: trunkline, port: 7400 }
    - { name: http, port: 7480 }
---
# Gives each pod a DNS name, which the other nodes and the providers use.
apiVersion: v1
kind: Service
metadata:
  name: trunkline-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: trunkline
  ports:
    - { name: trunkline, port: 7400 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: trunkline
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: trunkline
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trunkline
spec:
  serviceName: trunkline-nodes
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: trunkline
  template:
    metadata:
      labels:
        app.kubernetes.io/name: trunkline
    spec:
      automountServiceAccountToken: false
      # Service links would set TRUNKLINE_PORT and similar variables in the container.
      enableServiceLinks: false
      # Longer than the longest shutdown of a node, which is "shutdownDelay" plus "drain" plus 60 seconds.
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: trunkline
      containers:
        - name: trunkline
          image: registry.example.com/trunkline:2.0.0
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
          ports:
            - { name: trunkline, containerPort: 7400 }
            - { name: http, containerPort: 7480 }
          # With "http.tls", change the scheme of all three probes to HTTPS.
          # Opening a large store can take a while, so startup may take up to five minutes.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            timeoutSeconds: 5
            failureThreshold: 6
          # Fails while the pod's copy of the queues is loading or has failed, so that a rollout waits for it.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTP }
            periodSeconds: 5
            timeoutSeconds: 5
          # Without "shutdownDelay", this hook keeps the pod serving until the service has stopped routing to it.
          # lifecycle:
          #   preStop:
          #     exec:
          #       command: ["sleep", "5"]
          resources:
            requests: { cpu: "1", memory: 1Gi }
            # The dispatcher uses 70% of this limit unless the configuration sets memory.limit.
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: configuration, mountPath: /etc/trunkline, readOnly: true }
            - { name: secrets, mountPath: /run/secrets/trunkline, readOnly: true }
            - { name: data, mountPath: /var/lib/trunkline }
            - { name: tmp, mountPath: /tmp }
      volumes:
        # For the socket of the built-in sources, and for "restore --dry-run", which unpacks a whole store here.
        - name: tmp
          emptyDir: { sizeLimit: 10Gi }
        - name: configuration
          configMap: { name: trunkline }
        - name: secrets
          secret: { secretName: trunkline, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
