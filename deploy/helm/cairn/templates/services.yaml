# Gives each pod a stable DNS name. The nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "cairn.name" . }}-nodes
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "cairn.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379}
    - {name: peers, port: 16379}
---
# Sends cluster clients and operators to any ready pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "cairn.name" . }}
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  selector: {{- include "cairn.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379}
    - {name: admin, port: 7379}
    - {name: http, port: 9121}
{{- if .Values.proxy.enabled }}
---
# Sends clients without cluster support to the proxy of any ready pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "cairn.name" . }}-proxy
  labels: {{- include "cairn.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.proxy.service.annotations }}
spec:
  type: {{ .Values.proxy.service.type }}
  selector: {{- include "cairn.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: {{ .Values.proxy.service.port }}, targetPort: 6380}
{{- end }}
