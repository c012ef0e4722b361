apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cairn
spec:
  replicas: 6
  serviceName: cairn-nodes
  # Start all pods at once, because the initial members wait for each other.
  podManagementPolicy: Parallel
  # In a rolling update, clients get this long to reconnect before the next node stops.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: cairn
  template:
    metadata:
      labels:
        app.kubernetes.io/name: cairn
    spec:
      # A pod waits this long before it stops, while a shard's majority depends on it.
      terminationGracePeriodSeconds: 300
      # Service links would add variables that begin with CAIRN_, which the server reads as directives.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1001
        fsGroup: 1001
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: cairn
      containers:
        - name: cairn
          image: cairn
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: DOMAIN, value: cairn-nodes.$(NAMESPACE).svc}
            # Cairn uses this to put the voters of a shard on different machines.
            - {name: CAIRN_CAIRN_HOST, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: CAIRN_CLUSTER_ENABLED, value: "yes"}
            - {name: CAIRN_CLUSTER_REPLICAS, value: "1"}
            - {name: CAIRN_CLUSTER_ANNOUNCE_IP, value: $(POD).$(DOMAIN)}
            - name: CAIRN_INITIAL_MEMBERS
              value: >-
                cairn-0.$(DOMAIN):6379 cairn-1.$(DOMAIN):6379 cairn-2.$(DOMAIN):6379
                cairn-3.$(DOMAIN):6379 cairn-4.$(DOMAIN):6379 cairn-5.$(DOMAIN):6379
            - {name: CAIRN_DIR, value: /data/cairn}
            - {name: CAIRN_PROXY_PORT, value: "6380"}
            - {name: CAIRN_ADMIN_PORT, value: "7379"}
            - {name: CAIRN_HTTP_PORT, value: "9121"}
            # The limit applies to each shard. A node holds up to two shards, and possibly all three after a failure.
            - {name: CAIRN_MAXMEMORY, value: 512mb}
            - {name: CAIRN_CLUSTER_SECRET, valueFrom: {secretKeyRef: {name: cairn, key: cluster-secret}}}
            - {name: CAIRN_REQUIREPASS, valueFrom: {secretKeyRef: {name: cairn, key: password}}}
            - {name: CAIRNADMIN_PASSWORD, valueFrom: {secretKeyRef: {name: cairn, key: password}}}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: http, containerPort: 9121}
          # A new pod is not ready before every shard has all its voters, so that the next pod may go. It may have to
          # wait for another pod, so this probe practically never gives up.
          startupProbe:
            httpGet: {path: /startupz, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1000000
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec: {command: [sh, /usr/local/lib/cairn/prestop.sh]}
          resources:
            requests: {cpu: "1", memory: 3Gi}
            limits: {memory: 3Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
