# docs/kubernetes.md explains these values.

image:
  # Build the image, and push it to your registry.
  repository: cairn
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The cluster has shards * (replicas + 1) pods, and needs at least three. Raise either value to grow it.
shards: 3
replicas: 1

# The limit of each shard. A pod holds up to two shards, and possibly more after a failure.
maxmemory: 512mb
# How much of its data a pod keeps in memory; 0 for all. The rest goes to its volume.
maxmemoryResident: 0
resources:
  requests: {cpu: "1", memory: 3Gi}
  limits: {memory: 3Gi}

# The volume of each pod. Kubernetes refuses to change these values after the installation.
storage:
  size: 10Gi
  # The default is the default storage class.
  className: ""

# Further directives, such as `maxmemory-policy: allkeys-lru`. A list repeats the directive.
config: {}

zones:
  # Spreads the pods over zones, and the voters of each shard over these pods. It needs Kubernetes 1.35.
  enabled: false

auth:
  # A Secret with the keys `password`, `cluster-secret`, and `user-NAME` for each user. The default is a generated one.
  existingSecret: ""

# ACL users with their rules, such as `shop: "~shop:* +@all -@dangerous"`.
users: {}

tls:
  # A Secret with the keys tls.crt, tls.key and ca.crt. With it, clients and nodes need TLS.
  secretName: ""
  # Whether clients must present a certificate. The HTTP port then has no TLS, because probes cannot present one.
  authClients: false

# The Service for clients without cluster support.
proxy:
  enabled: true
  service:
    type: ClusterIP
    port: 6379
    annotations: {}

backup:
  # A cron schedule, such as "0 3 * * *". It needs `existingClaim`, `store` or both.
  schedule: ""
  keep: 7d,8w
  # A PersistentVolumeClaim for the backups.
  existingClaim: ""
  # An object store, such as s3://bucket/cairn.
  store: ""
  # A Secret with environment variables for the store, such as AWS_ACCESS_KEY_ID.
  storeSecret: ""
  resources:
    requests: {cpu: 100m, memory: 128Mi}

# How long a pod waits before it stops, while a shard's majority depends on it.
terminationGracePeriodSeconds: 300
# The pause between two pods of a rollout, in which clients reconnect.
minReadySeconds: 10

podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1001
  fsGroup: 1001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# An existing service account for the nodes and jobs, such as one with a cloud role for the backup store.
serviceAccountName: ""
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
