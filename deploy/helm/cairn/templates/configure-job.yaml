# Waits until the cluster has formed, sets the users, and gives new pods their roles and slots.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "cairn.name" . }}-configure
  labels: {{- include "cairn.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    spec:
      {{- include "cairn.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: configure
          {{- include "cairn.container" . | nindent 10 }}
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 128Mi}}
          {{- $users := include "cairn.users" . | fromJsonArray }}
          env:
            {{- include "cairn.jobEnv" . | nindent 12 }}
            {{- range $at, $name := $users }}
            - {name: PASSWORD_{{ $at }}, valueFrom: {secretKeyRef: {name: {{ include "cairn.secretName" $ | quote }}, key: user-{{ $name }}}}}
            - {name: RULES_{{ $at }}, value: {{ get $.Values.users $name | quote }}}
            {{- end }}
          command:
            - sh
            - -efc
            - |
              cairn-admin grow --shards {{ .Values.shards }} --replicas {{ .Values.replicas }}
              {{- range $at, $name := $users }}
              cairn-admin set-user {{ $name }} -- reset on ">$PASSWORD_{{ $at }}" $RULES_{{ $at }}
              {{- end }}
              {{- range include "cairn.removedUsers" . | fromJsonArray }}
              users=$(cairn-admin users)
              case "$users" in *"user {{ . }} "*) cairn-admin delete-user {{ . }} ;; esac
              {{- end }}
          volumeMounts:
            {{- include "cairn.tlsMount" . | nindent 12 }}
      volumes:
        {{- include "cairn.tlsVolume" . | nindent 8 }}
