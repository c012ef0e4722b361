{{- with lookup "v1" "ConfigMap" .Release.Namespace (include "cairn.name" .) | dig "data" "cairn.conf" "" }}
{{- if eq (contains "\ntls-cluster yes" .) (empty $.Values.tls.secretName) }}
{{- fail "a rollout cannot switch TLS on or off, because old and new pods cannot talk: run helm uninstall, which keeps the volumes, and install again" }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "cairn.name" . }}
  labels: {{- include "cairn.labels" . | nindent 4 }}
data:
  cairn.conf: |
    {{- include "cairn.conf" . | nindent 4 }}
  # Only a node with an empty volume joins these members, so the cluster grows without a restart.
  members.conf: |
    cluster-replicas {{ .Values.replicas }}
    initial-members {{ include "cairn.addresses" (list . 6379 " ") }}
  # The users of this and all earlier revisions. An upgrade deletes those that its values lack.
  known-users: {{ concat (include "cairn.users" . | fromJsonArray) (include "cairn.removedUsers" . | fromJsonArray) | default list | toJson | quote }}
