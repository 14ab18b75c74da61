{{- if eq .Values.kind "DaemonSet" }}
{{- /* Offline mode alone must render, because operators enable it during outages. */}}
{{- if and .Values.persistence.enabled (eq (include "tidepool.volatilePushes" .) "pushes") }}
{{- $remedy := "set persistence.hostPath (or config.bucket, for a hosted registry), or accept the loss with --set persistence.enabled=false" }}
{{- $first := "A new disk starts empty, so first save existing images with tidepool export --backup" }}
{{- fail (printf "pushed images would be lost with the DaemonSet's pods: %s. %s" $remedy $first) }}
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "tidepool.fullname" . }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "tidepool.selector" . | nindent 6 }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: {{ default (ternary "1" "10%" (not (empty (include "tidepool.volatilePushes" .)))) (default dict .Values.updateStrategy).maxUnavailable }}}
  template: {{- include "tidepool.pod" . | nindent 4 }}
{{- end }}
