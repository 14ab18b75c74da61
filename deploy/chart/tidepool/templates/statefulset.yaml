{{- if eq .Values.kind "StatefulSet" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "tidepool.fullname" . }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "tidepool.fullname" . }}-headless
  podManagementPolicy: Parallel
  {{- with (default dict .Values.updateStrategy).maxUnavailable }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: {{ . }}}
  {{- end }}
  selector:
    matchLabels: {{- include "tidepool.selector" . | nindent 6 }}
  template: {{- include "tidepool.pod" . | nindent 4 }}
  {{- if eq (include "tidepool.volume" .) "pvc" }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ default "50Gi" .Values.persistence.size }}}}
  {{- end }}
{{- end }}
