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
