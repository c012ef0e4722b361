# The load: a client of the proxy's Service, which logs the reply to each write. And the volume of the backups.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: application}
spec:
  enableServiceLinks: false
  restartPolicy: Never
  securityContext: {fsGroup: 1001}
  containers:
    - name: application
      image: cairn
      imagePullPolicy: Never
      env:
        - {name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: cairn, key: user-shop}}}
        - {name: CLIENT, value: redis-cli --tls --cacert /tls/ca.crt -h cairn-proxy --user shop}
      command:
        - sh
        - -c
        - |
          for number in $(seq 100000); do
            [ ! -e /tmp/stop ] || break
            echo "$number $(timeout 20 $CLIENT set shop:$number $number 2>&1 | tr '\n' ' ')"
            sleep 0.1
          done
          echo stopped
          exec sleep infinity
      volumeMounts:
        - {name: tls, mountPath: /tls}
        - {name: backups, mountPath: /backups}
  volumes:
    - {name: tls, secret: {secretName: cairn-tls}}
    - {name: backups, persistentVolumeClaim: {claimName: backups}}
