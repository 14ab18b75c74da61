{{- if eq .Values.kind "DaemonSet" }}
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
