# Every feature of the chart, on a small machine.
image: {tag: latest, pullPolicy: Never}
resources:
  requests: {cpu: 50m, memory: 128Mi}
config:
  # The tests wait for this.
  cluster-voter-replace-after-ms: 30000
zones: {enabled: true}
tls: {secretName: cairn-tls}
users:
  shop: ~shop:* +@all -@dangerous
backup: {schedule: "*/2 * * * *", existingClaim: backups}
minReadySeconds: 0
