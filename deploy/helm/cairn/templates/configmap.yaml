apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "cairn.name" . }}
  labels: {{- include "cairn.labels" . | nindent 4 }}
data:
  cairn.conf: |
    {{- include "cairn.conf" . | nindent 4 }}
  # Only a node with an empty volume uses these lines, so the cluster grows without a restart.
  members.conf: |
    cluster-replicas {{ .Values.replicas }}
    initial-members {{ include "cairn.addresses" (list . 6379 " ") }}
  # The users of this and all earlier revisions. An upgrade deletes those that its values lack.
  known-users: {{ concat (include "cairn.users" . | fromJsonArray) (include "cairn.removedUsers" . | fromJsonArray) | default list | toJson | quote }}
