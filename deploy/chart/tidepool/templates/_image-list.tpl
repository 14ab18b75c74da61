{{- /* imageList with the name of its Secret; nothing if it is off. Values of an older release, kept by --reuse-values, lack the defaults. */ -}}
{{- define "tidepool.imageList" -}}
{{- $given := default dict .Values.imageList -}}
{{- if $given.enabled -}}
{{- $secret := default (printf "%s-list" (include "tidepool.fullname" .)) $given.existingSecret -}}
{{ merge (dict "secret" $secret) $given (dict "name" "kubernetes" "schedule" "17 * * * *" "secretKey" "token") | toYaml }}
{{- end -}}
{{- end -}}

{{- define "tidepool.imageListSelector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | trunc 58 | trimSuffix "-" }}-list
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- /* The token, for the members and for the CronJob. */ -}}
{{- define "tidepool.imageListVolume" -}}
{{- with include "tidepool.imageList" . | fromYaml -}}
- name: image-list
  secret:
    secretName: {{ .secret }}
    defaultMode: 0440
    items: [{key: {{ .secretKey }}, path: token}]
{{- end -}}
{{- end -}}

{{- define "tidepool.imageListName" -}}
{{ include "tidepool.fullname" . | trunc 47 | trimSuffix "-" }}-list
{{- end -}}

{{- define "tidepool.imageListJob" -}}
{{- $list := include "tidepool.imageList" . | fromYaml }}
{{- $ca := and .Values.tls.existingSecret .Values.tls.caKey -}}
activeDeadlineSeconds: 1500
template:
  metadata:
    # Not the members' labels, which would put it behind their Service. A sidecar that keeps running would keep the Job from completing.
    labels:
      {{- include "tidepool.imageListSelector" . | nindent 6 }}
      sidecar.istio.io/inject: "false"
    annotations: {linkerd.io/inject: disabled}
  spec:
    restartPolicy: Never
    serviceAccountName: {{ include "tidepool.imageListName" . }}
    enableServiceLinks: false
    securityContext: {{- include "tidepool.podSecurityContext" . | nindent 6 }}
    nodeSelector: {{- merge (deepCopy (default dict .Values.nodeSelector)) (dict "kubernetes.io/os" "linux") | toYaml | nindent 6 }}
    {{- with .Values.tolerations }}
    tolerations: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with .Values.imagePullSecrets }}
    imagePullSecrets: {{- toYaml . | nindent 6 }}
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
          {{- range $list.extraImages }}
          - {{ quote . }}
          {{- end }}
        env:
          - {name: POD_SERVICE, value: {{ .Release.Namespace }}/{{ include "tidepool.fullname" . }}}
          {{- with .Values.containerd.address }}
          - {name: POD_NODES_ADDRESS, value: {{ trimPrefix "https://" . | trimPrefix "http://" | quote }}}
          {{- end }}
          {{- if $ca }}
          - {name: SSL_CERT_FILE, value: /run/tidepool/ca/ca.crt}
          {{- end }}
        terminationMessagePolicy: FallbackToLogsOnError
        resources:
          requests: {cpu: 10m, memory: 48Mi}
          limits: {memory: 256Mi}
        securityContext: {{- toYaml .Values.securityContext | nindent 10 }}
        volumeMounts:
          - {name: image-list, mountPath: /run/tidepool/list, readOnly: true}
          {{- if $ca }}
          - {name: ca, mountPath: /run/tidepool/ca, readOnly: true}
          {{- end }}
    volumes:
      {{- include "tidepool.imageListVolume" . | nindent 6 }}
      {{- if $ca }}
      - name: ca
        secret:
          secretName: {{ .Values.tls.existingSecret }}
          items: [{key: {{ $ca }}, path: ca.crt}]
      {{- end }}
{{- end -}}
