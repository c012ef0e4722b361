# An application with a proxy-only node as its sidecar, for the cluster of kustomization.yaml. It needs Kubernetes 1.29
# or later. Set the image as in kustomization.yaml, then: kubectl apply -f deploy/kubernetes/sidecar.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: app
  template:
    metadata:
      labels:
        app.kubernetes.io/name: app
    spec:
      # Service links would add variables that begin with CAIRN_, which the server reads as directives.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1001
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: cairn
          image: cairn
          # This makes it a sidecar: it starts before the application, and stops after it.
          restartPolicy: Always
          env:
            - {name: CAIRN_PROXY_FOR, value: "cairn-0.cairn-nodes:6379 cairn-1.cairn-nodes:6379 cairn-2.cairn-nodes:6379"}
            - {name: CAIRN_CLUSTER_SECRET, valueFrom: {secretKeyRef: {name: cairn, key: cluster-secret}}}
            # Only the containers of this pod may connect.
            - {name: CAIRN_BIND, value: 127.0.0.1}
            - {name: CAIRN_IO_THREADS, value: "1"}
          # The reply is LOADING until the proxy knows the cluster and its users.
          startupProbe:
            exec: {command: [sh, -c, "redis-cli ping | grep -Eq 'PONG|NOAUTH'"]}
            periodSeconds: 1
            failureThreshold: 300
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      containers:
        # Replace this with your application. It increments a counter once a second.
        - name: app
          image: cairn
          command: [redis-cli, -r, "-1", -i, "1", incr, visits]
          env:
            - {name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: cairn, key: password}}}
