{{- /* A CronJob tells the members which images this cluster runs. It reads the Kubernetes API and sends the list to the members' Service,
with a token that is good for nothing else. */ -}}
{{- with include "tidepool.imageList" . | fromYaml }}
{{- $list := . }}
{{- with $ }}
{{- if and (not (include "tidepool.clustered" .)) (or (eq .Values.kind "DaemonSet") (gt (int .Values.replicas) 1)) }}
{{- fail "imageList.enabled needs cluster.enabled or a single replica: otherwise only the pod that happens to get the list would know it" }}
{{- end }}
{{- $name := printf "%s-list" (include "tidepool.fullname" . | trunc 47 | trimSuffix "-") }}
{{- /* Objects without a namespace must differ between releases of the same name. */}}
{{- $clusterName := printf "%s:%s" .Release.Namespace $name }}
{{- $ca := and .Values.tls.existingSecret .Values.tls.caKey }}
{{- if not $list.existingSecret }}
{{- $there := lookup "v1" "Secret" .Release.Namespace $list.secret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $list.secret }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
type: Opaque
data:
  {{ $list.secretKey }}: {{ dig "data" $list.secretKey (randAlphaNum 48 | b64enc) (default dict $there) | quote }}
---
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $clusterName | quote }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes, pods], verbs: [list]}
  - {apiGroups: [apps], resources: [daemonsets, deployments, statefulsets], verbs: [list]}
  - {apiGroups: [batch], resources: [cronjobs], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $clusterName | quote }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $clusterName | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
spec:
  schedule: {{ $list.schedule | quote }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 1500
      template:
        metadata:
          # Not the members' labels, which would put it behind their Service. A sidecar that keeps running would keep the Job from completing.
          labels:
            {{- include "tidepool.imageListSelector" . | nindent 12 }}
            sidecar.istio.io/inject: "false"
          annotations: {linkerd.io/inject: disabled}
        spec:
          restartPolicy: Never
          serviceAccountName: {{ $name }}
          enableServiceLinks: false
          securityContext: {{- include "tidepool.podSecurityContext" . | nindent 12 }}
          nodeSelector: {{- merge (deepCopy (default dict .Values.nodeSelector)) (dict "kubernetes.io/os" "linux") | toYaml | nindent 12 }}
          {{- with .Values.tolerations }}
          tolerations: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.imagePullSecrets }}
          imagePullSecrets: {{- toYaml . | nindent 12 }}
          {{- end }}
          containers:
            - name: list
              image: {{ include "tidepool.image" . }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              {{- $service := printf "%s.%s.svc:%d" (include "tidepool.fullname" .) .Release.Namespace (int .Values.service.port) }}
              args:
                - warm
                - --kubernetes
                - {{ printf "--list=%s" $list.name | quote }}
                - {{ default (printf "http%s://%s" (ternary "" "s" (empty .Values.tls.existingSecret)) $service) $list.server | printf "--server=%s" | quote }}
                - --token-file=/run/tidepool/list/token
              {{- if $ca }}
              env: [{name: SSL_CERT_FILE, value: /run/tidepool/ca/ca.crt}]
              {{- end }}
              terminationMessagePolicy: FallbackToLogsOnError
              resources:
                requests: {cpu: 10m, memory: 48Mi}
                limits: {memory: 256Mi}
              securityContext: {{- toYaml .Values.securityContext | nindent 16 }}
              volumeMounts:
                - {name: image-list, mountPath: /run/tidepool/list, readOnly: true}
                {{- if $ca }}
                - {name: ca, mountPath: /run/tidepool/ca, readOnly: true}
                {{- end }}
          volumes:
            {{- include "tidepool.imageListVolume" . | nindent 12 }}
            {{- if $ca }}
            - name: ca
              secret:
                secretName: {{ .Values.tls.existingSecret }}
                items: [{key: {{ $ca }}, path: ca.crt}]
            {{- end }}
{{- end }}
{{- end }}
