{{- define "tidepool.pod" -}}
metadata:
  labels:
    {{- include "tidepool.selector" . | nindent 4 }}
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    checksum/config: {{ include "tidepool.atStart" . | sha256sum }}
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  serviceAccountName: {{ include "tidepool.serviceAccount" . }}
  automountServiceAccountToken: {{ .Values.serviceAccount.automount }}
  enableServiceLinks: true # the Services' addresses, without DNS
  terminationGracePeriodSeconds: {{ add (include "tidepool.shutdownDelay" .) .Values.drainSeconds 15 }}
  securityContext: {{- include "tidepool.podSecurityContext" . | nindent 4 }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with include "tidepool.affinity" . | fromYaml }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if eq .Values.kind "StatefulSet" }}
  topologySpreadConstraints:
    {{- with .Values.topologySpreadConstraints }}{{ toYaml . | nindent 4 }}{{ else }}
    {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "tidepool.selector" $ | nindent 10 }}
    {{- end }}
    {{- end }}
  {{- end }}
  {{- with .Values.extraInitContainers }}
  initContainers: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: tidepool
      image: {{ include "tidepool.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [serve]
      terminationMessagePolicy: FallbackToLogsOnError # kubectl describe pod shows why it exited
      env: {{- include "tidepool.env" . | nindent 8 }}
      ports:
        - name: door
          containerPort: 5000
          {{- if eq .Values.kind "DaemonSet" }}
          hostPort: {{ .Values.hostPort.port }}
          {{- with .Values.hostPort.hostIP }}
          hostIP: {{ quote . }}
          {{- end }}
          {{- end }}
        - {name: gossip, containerPort: 7946, protocol: TCP}
        - {name: gossip-udp, containerPort: 7946, protocol: UDP}
        - {name: peer, containerPort: 7947}
        {{- if .Values.admin.expose }}
        - {name: admin, containerPort: 5001}
        {{- end }}
        {{- if include "tidepool.monitored" . }}
        - {name: metrics, containerPort: 5002}
        {{- end }}
      # By exec, as the admin listener may be on loopback. Ready is after its start, and not from SIGTERM on; alive is also
      # who drains.
      startupProbe:
        exec: {command: [/usr/bin/tidepool, health, --live]}
        periodSeconds: 2
        timeoutSeconds: 6
        failureThreshold: 60
      readinessProbe:
        exec: {command: [/usr/bin/tidepool, health]}
        periodSeconds: 5
        timeoutSeconds: 6
        failureThreshold: 2
      livenessProbe:
        exec: {command: [/usr/bin/tidepool, health, --live]}
        periodSeconds: 20
        timeoutSeconds: 10
        failureThreshold: 4
      resources: {{- include "tidepool.resources" . | nindent 8 }}
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/tidepool}
        - {name: config, mountPath: /etc/tidepool, readOnly: true}
        {{- if .Values.cluster.enabled }}
        - {name: cluster, mountPath: /run/tidepool/cluster, readOnly: true}
        {{- end }}
        {{- if include "tidepool.memberTLS" . }}
        - {name: member-tls, mountPath: /run/tidepool/member-tls, readOnly: true}
        {{- end }}
        {{- if (default dict .Values.bucket).existingSecret }}
        - {name: bucket, mountPath: /run/tidepool/bucket, readOnly: true}
        {{- end }}
        {{- if include "tidepool.imageList" . }}
        - {name: image-list, mountPath: /run/tidepool/list, readOnly: true}
        {{- end }}
        {{- if .Values.tls.existingSecret }}
        - {name: tls, mountPath: /run/tidepool/tls, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  volumes: {{- include "tidepool.volumes" . | nindent 4 }}
{{- end -}}

{{- /* The scheduler ignores all spread constraints for a node that lacks one of their labels, such as the zone. Anti-affinity still applies. */ -}}
{{- define "tidepool.affinity" -}}
{{- $affinity := deepCopy (default dict .Values.affinity) -}}
{{- if and (eq .Values.kind "StatefulSet") (not .Values.topologySpreadConstraints) (not (hasKey $affinity "podAntiAffinity")) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "tidepool.selector" . | fromYaml)) -}}
{{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term))) -}}
{{- end -}}
{{ toYaml $affinity }}
{{- end -}}

{{- /* What pods of one file differ in. A DaemonSet's pod has a new name each time, its node has not. */ -}}
{{- define "tidepool.env" -}}
{{- $field := "metadata.name" -}}
{{- if eq .Values.kind "DaemonSet" }}{{ $field = "spec.nodeName" }}{{ end -}}
- name: TIDEPOOL_RELOAD_ON_CHANGE
  value: "true"
{{- if eq (include "tidepool.volume" .) "pvc" }}
- name: POD_VOLUME_SIZE # what a share in disk refers to, if the volume is only a directory on the node's disk
  value: {{ default "50Gi" .Values.persistence.size }}B
{{- end }}
{{- if .Values.cluster.enabled }}
- name: TIDEPOOL_CLUSTER_NAME
  valueFrom: {fieldRef: {fieldPath: {{ $field }}}}
- name: TIDEPOOL_CLUSTER_LABEL
  value: {{ include "tidepool.label" . | quote }}
- name: TIDEPOOL_CLUSTER_ADVERTISE
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
{{- if eq .Values.cluster.zone "node" }}
- name: NODE_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
- name: NODE_NAME
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
- name: TIDEPOOL_CLUSTER_ZONE
  value: $(NODE_ZONE)/$(NODE_NAME)
{{- else if eq .Values.cluster.zone "label" }}
- name: TIDEPOOL_CLUSTER_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- end }}
{{- if include "tidepool.memberTLS" . }}
{{- range $variable, $file := dict "CERT" "tls.crt" "KEY" "tls.key" "CA" "ca.crt" }}
- name: TIDEPOOL_CLUSTER_TLS_{{ $variable }}
  value: /run/tidepool/member-tls/$(TIDEPOOL_CLUSTER_NAME)/{{ $file }}
{{- end }}
{{- end }}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "tidepool.volumes" -}}
- name: config
  configMap: {name: {{ include "tidepool.fullname" . }}}
{{- if eq (include "tidepool.volume" .) "hostPath" }}
- name: data
  hostPath: {path: {{ .Values.persistence.hostPath }}, type: Directory}
{{- else if eq (include "tidepool.volume" .) "emptyDir" }}
- name: data
  emptyDir: {{ with .Values.persistence.size }}{sizeLimit: {{ . }}}{{ else }}{}{{ end }}
{{- end }}
{{- if .Values.cluster.enabled }}
- name: cluster
  secret:
    secretName: {{ include "tidepool.secretName" . }}
    defaultMode: 0440
    items: [{key: {{ .Values.cluster.secretKey }}, path: secret}]
{{- end }}
{{- if include "tidepool.memberTLS" . }}
- name: member-tls
  projected:
    defaultMode: 0440
    sources:
      {{- range $n := until (int .Values.replicas) }}
      - secret:
          name: {{ $.Values.cluster.tls.secretPrefix }}-{{ $n }}
          items:
            {{- range list "tls.crt" "tls.key" "ca.crt" }}
            - {key: {{ . }}, path: {{ include "tidepool.fullname" $ }}-{{ $n }}/{{ . }}}
            {{- end }}
      {{- end }}
{{- end }}
{{- with default dict .Values.bucket }}{{ if .existingSecret }}
- name: bucket
  secret:
    secretName: {{ .existingSecret }}
    defaultMode: 0440
    items: [{key: {{ .secretKey }}, path: secret}]
{{- end }}{{ end }}
{{- with include "tidepool.imageListVolume" . }}
{{ . }}
{{- end }}
{{- with .Values.tls.existingSecret }}
- name: tls
  secret: {secretName: {{ . }}, defaultMode: 0440}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}
