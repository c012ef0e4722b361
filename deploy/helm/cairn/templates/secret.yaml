{{- if not .Values.auth.existingSecret }}
{{- $earlier := lookup "v1" "Secret" .Release.Namespace (include "cairn.name" .) | dig "data" dict }}
{{- $keys := list "password" "cluster-secret" }}
{{- range include "cairn.users" . | fromJsonArray }}{{ $keys = append $keys (printf "user-%s" .) }}{{ end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "cairn.name" . }}
  labels: {{- include "cairn.labels" . | nindent 4 }}
  annotations:
    # The passwords outlive the release, as the volumes do.
    helm.sh/resource-policy: keep
data:
  {{- range $keys }}
  {{ . }}: {{ get $earlier . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
