{{/* The name of the StatefulSet, and the prefix of all other names. The limit leaves room for their suffixes. */}}
{{- define "cairn.name" -}}
{{- $name := contains "cairn" .Release.Name | ternary .Release.Name (printf "%s-cairn" .Release.Name) -}}
{{- if gt (len $name) 45 }}{{ fail "the name of the release is too long: use at most 39 characters" }}{{ end -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}{{ fail "the name of the release must begin with a letter and have no dots, because Services are named after it" }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "cairn.podCount" -}}
{{- $count := mul .Values.shards (add1 .Values.replicas) -}}
{{- if lt $count 3 }}{{ fail "shards * (replicas + 1) must be at least 3, or the cluster cannot survive the loss of a pod" }}{{ end -}}
{{- $count -}}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "cairn.domain" -}}
{{ include "cairn.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The addresses of all pods. The argument is a list: the root context, a port and a separator. */}}
{{- define "cairn.addresses" -}}
{{- $root := index . 0 -}}
{{- range $at := until (include "cairn.podCount" $root | int) -}}
{{ if $at }}{{ index $ 2 }}{{ end }}{{ include "cairn.name" $root }}-{{ $at }}.{{ include "cairn.domain" $root }}:{{ index $ 1 }}
{{- end -}}
{{- end }}

{{- define "cairn.secretName" -}}
{{ .Values.auth.existingSecret | default (include "cairn.name" .) }}
{{- end }}

{{/* The names of the users, as a JSON list. `--set users.NAME=null` can leave a name without rules. */}}
{{- define "cairn.users" -}}
{{- if hasKey .Values.users "default" }}{{ fail "users.default cannot be set: the chart logs in as that user" }}{{ end -}}
{{- $names := list -}}
{{- range $name, $rules := .Values.users }}{{ if kindIs "string" $rules }}{{ $names = append $names $name }}{{ end }}{{ end -}}
{{- toJson $names -}}
{{- end }}

{{/* The users that earlier revisions had and this one has not, as a JSON list. */}}
{{- define "cairn.removedUsers" -}}
{{- $earlier := lookup "v1" "ConfigMap" .Release.Namespace (include "cairn.name" .) | dig "data" "known-users" "[]" | fromJsonArray -}}
{{- range include "cairn.users" . | fromJsonArray }}{{ $earlier = without $earlier . }}{{ end -}}
{{- toJson $earlier -}}
{{- end }}

{{- define "cairn.labels" -}}
app.kubernetes.io/name: cairn
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* Selects the nodes, but not the pods of jobs. */}}
{{- define "cairn.selector" -}}
app.kubernetes.io/name: cairn
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node
{{- end }}

{{/* What the pods of nodes and of jobs have in common. */}}
{{- define "cairn.pod" -}}
{{- /* Service links would add variables that begin with CAIRN_, which the server reads as directives. */ -}}
enableServiceLinks: false
automountServiceAccountToken: false
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ . | quote }}
{{- end }}
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "cairn.container" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
image: "{{ .Values.image.repository }}:{{ include "cairn.argument" $tag }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The login of cairn-admin. The argument is a list: the root context, and the value of CAIRNADMIN_HOST. */}}
{{- define "cairn.adminEnv" -}}
{{- $root := index . 0 -}}
- {name: CAIRNADMIN_HOST, value: {{ index . 1 | quote }}}
- {name: CAIRNADMIN_PASSWORD, valueFrom: {secretKeyRef: {name: {{ include "cairn.secretName" $root | quote }}, key: password}}}
{{- if $root.Values.tls.secretName }}
- {name: CAIRNADMIN_CACERT, value: /etc/cairn-tls/ca.crt}
{{- if $root.Values.tls.authClients }}
- {name: CAIRNADMIN_CERT, value: /etc/cairn-tls/tls.crt}
- {name: CAIRNADMIN_KEY, value: /etc/cairn-tls/tls.key}
{{- end }}
{{- end }}
{{- end }}

{{/* The login of a job, which may ask any node. */}}
{{- define "cairn.jobEnv" -}}
{{ include "cairn.adminEnv" (list . (include "cairn.addresses" (list . 7379 ","))) }}
{{- end }}

{{- define "cairn.tlsMount" -}}
{{- if .Values.tls.secretName }}- {name: tls, mountPath: /etc/cairn-tls, readOnly: true}{{ end -}}
{{- end }}

{{- define "cairn.tlsVolume" -}}
{{- with .Values.tls.secretName }}- {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 0440}}{{ end -}}
{{- end }}

{{/* A YAML value as the argument of a directive. YAML reads `yes` as a boolean, and Helm prints 1000000 as 1e+06. */}}
{{- define "cairn.argument" -}}
{{- if kindIs "bool" . }}{{ ternary "yes" "no" . }}
{{- else if and (kindIs "float64" .) (eq (floor .) .) }}{{ int64 . }}
{{- else }}{{ toString . | default "\"\"" }}
{{- end -}}
{{- end }}
