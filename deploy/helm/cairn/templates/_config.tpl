{{/* The configuration file of all nodes. A change of this text restarts them. */}}
{{- define "cairn.conf" -}}
cluster-enabled yes
dir /data/cairn
admin-port 7379
http-port 9121
maxmemory {{ include "cairn.argument" .Values.maxmemory }}
{{- if .Values.maxmemoryResident }}
maxmemory-resident {{ include "cairn.argument" .Values.maxmemoryResident }}
{{- end }}
include /etc/cairn/members.conf
{{- if .Values.proxy.enabled }}
proxy-port 6380
{{- end }}
{{- if .Values.tls.secretName }}
port 0
tls-port 6379
tls-cert-file /etc/cairn-tls/tls.crt
tls-key-file /etc/cairn-tls/tls.key
tls-ca-cert-file /etc/cairn-tls/ca.crt
tls-auth-clients {{ include "cairn.argument" .Values.tls.authClients }}
tls-cluster yes
tls-admin yes
tls-proxy yes
tls-http {{ include "cairn.argument" (not .Values.tls.authClients) }}
{{- else if .Values.tls.authClients }}
{{- fail "tls.authClients needs tls.secretName" }}
{{- end }}
{{- $reserved := list "admin-port" "availability-zone" "cairn-host" "cluster-announce-ip" "cluster-enabled" "cluster-port" "cluster-replicas"
      "cluster-secret" "dir" "http-port" "initial-members" "maxmemory" "maxmemory-resident" "port" "proxy-port" "requirepass" "tls-admin" "tls-auth-clients"
      "tls-cluster" "tls-http" "tls-port" "tls-proxy" }}
{{- range $name, $value := .Values.config }}
{{- if has $name $reserved }}{{ fail (printf "config.%s cannot be set: the chart derives that directive from its other values" $name) }}{{ end }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{ $name }} {{ include "cairn.argument" . }}
{{- end }}
{{- end }}
{{- end }}
