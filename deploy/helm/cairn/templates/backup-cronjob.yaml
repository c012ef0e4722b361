{{- with .Values.backup }}
{{- if and (not .schedule) (or .existingClaim .store) }}{{ fail "backup.existingClaim and backup.store need backup.schedule" }}{{ end }}
{{- if .schedule }}
{{- if not (or .existingClaim .store) }}{{ fail "backup.schedule needs backup.existingClaim or backup.store" }}{{ end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "cairn.name" $ }}-backup
  labels: {{- include "cairn.labels" $ | nindent 4 }}
spec:
  schedule: {{ quote .schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        spec:
          {{- include "cairn.pod" $ | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "cairn.container" $ | nindent 14 }}
              resources: {{ toJson .resources }}
              env:
                {{- include "cairn.jobEnv" $ | nindent 16 }}
                - {name: TMPDIR, value: /backups}
              {{- with .storeSecret }}
              envFrom:
                - secretRef: {name: {{ quote . }}}
              {{- end }}
              args:
                - cairn-admin
                - backup
                - /backups/{{ include "cairn.name" $ }}
                {{- with .keep }}
                - --keep={{ . }}
                {{- end }}
                {{- with .store }}
                - {{ printf "--store=%s" . | quote }}
                {{- end }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                {{- include "cairn.tlsMount" $ | nindent 16 }}
          volumes:
            {{- if .existingClaim }}
            - {name: backups, persistentVolumeClaim: {claimName: {{ quote .existingClaim }}}}
            {{- else }}
            - {name: backups, emptyDir: {}}
            {{- end }}
            {{- include "cairn.tlsVolume" $ | nindent 12 }}
{{- end }}
{{- end }}
