{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "cairn.name" .) | dig "spec" "replicas" 0 -}}
# Refuses a revision that would delete the pod of a node which is still a member. An upgrade that deletes no pod skips
# the check, so that it can also repair a cluster that does not answer.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "cairn.name" . }}-shrink-check
  labels: {{- include "cairn.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if gt (int $running) (include "cairn.podCount" . | int) }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    spec:
      {{- include "cairn.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: shrink-check
          {{- include "cairn.container" . | nindent 10 }}
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 128Mi}}
          env:
            {{- include "cairn.jobEnv" . | nindent 12 }}
          command:
            - sh
            - -ec
            - |
              nodes=$(cairn-admin nodes)
              for pod in $(echo "$nodes" | grep -oE ' {{ include "cairn.name" . }}-[0-9]+\.' | tr -d ' .'); do
                [ "${pod##*-}" -lt {{ include "cairn.podCount" . }} ] || members="$members $pod"
              done
              [ -z "$members" ] || { echo "Run \`cairn-admin remove\` first for each of:$members"; exit 1; }
          volumeMounts:
            {{- include "cairn.tlsMount" . | nindent 12 }}
      volumes:
        {{- include "cairn.tlsVolume" . | nindent 8 }}
