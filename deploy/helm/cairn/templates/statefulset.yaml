{{- $scheme := and .Values.tls.secretName (not .Values.tls.authClients) | empty | ternary "HTTP" "HTTPS" }}
{{- $zone := "{name: CAIRN_AVAILABILITY_ZONE, valueFrom: {fieldRef: {fieldPath: \"metadata.labels['topology.kubernetes.io/zone']\"}}}" -}}
# All shards share one StatefulSet, because a node also votes in other shards: two rollouts at once could stop a majority.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "cairn.name" . }}
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  replicas: {{ include "cairn.podCount" . }}
  serviceName: {{ include "cairn.name" . }}-nodes
  # Start all pods at once, because the initial members wait for each other.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "cairn.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "cairn.selector" . | nindent 8 }}
        {{- range $name, $value := .Values.podLabels }}
        {{ $name }}: {{ quote $value }}
        {{- end }}
      annotations:
        checksum/config: {{ include "cairn.conf" . | sha256sum | quote }}
        {{- range $name, $value := .Values.podAnnotations }}
        {{ $name }}: {{ quote $value }}
        {{- end }}
    spec:
      {{- include "cairn.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      affinity: {{ toJson .Values.affinity }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "cairn.selector" . | nindent 14 }}
      {{- if .Values.zones.enabled }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "cairn.selector" . | nindent 14 }}
      initContainers:
        - name: check-zone
          {{- include "cairn.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          env:
            - {{ $zone }}
          command:
            - sh
            - -c
            - ': "${CAIRN_AVAILABILITY_ZONE:?zones.enabled needs Kubernetes 1.35, which labels each pod with its zone}"'
      {{- end }}
      containers:
        - name: cairn
          {{- include "cairn.container" . | nindent 10 }}
          args: [/etc/cairn/cairn.conf]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: CAIRN_CLUSTER_ANNOUNCE_IP, value: $(POD).{{ include "cairn.domain" . }}}
            - {name: CAIRN_CLUSTER_ANNOUNCE_HUMAN_NODENAME, value: $(POD)}
            - {name: CAIRN_CAIRN_HOST, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- if .Values.zones.enabled }}
            - {{ $zone }}
            {{- end }}
            - {name: CAIRN_CLUSTER_SECRET, valueFrom: {secretKeyRef: {name: {{ include "cairn.secretName" . | quote }}, key: cluster-secret}}}
            - {name: CAIRN_REQUIREPASS, valueFrom: {secretKeyRef: {name: {{ include "cairn.secretName" . | quote }}, key: password}}}
            - {name: REDISCLI_AUTH, value: $(CAIRN_REQUIREPASS)}
            {{- include "cairn.adminEnv" (list . (printf "$(POD).%s:7379" (include "cairn.domain" .))) | nindent 12 }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: http, containerPort: 9121}
          # A new pod is not ready before every shard has all its voters, so that the next pod may go. It may have to
          # wait for another pod, so this probe practically never gives up.
          startupProbe:
            httpGet: {path: /startupz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1000000
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec: {command: [sh, /usr/local/lib/cairn/prestop.sh]}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/cairn, readOnly: true}
            {{- include "cairn.tlsMount" . | nindent 12 }}
      volumes:
        - {name: config, configMap: {name: {{ include "cairn.name" . }}}}
        {{- include "cairn.tlsVolume" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
