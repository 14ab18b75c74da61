{{- if eq .Values.kind "StatefulSet" }}
{{- /* Kubernetes adds pods before it replaces the first one, so new members would serve clients beside a server that they cannot ask. */}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "tidepool.fullname" .) | dig "spec" dict }}
{{- $isSingleServer := and (eq (int $running.replicas) 1) (not (contains "TIDEPOOL_CLUSTER_NAME" (toYaml $running.template))) }}
{{- if and $isSingleServer .Values.cluster.enabled (include "tidepool.several" .) }}
{{- fail "the running pod is not a cluster member yet, so new pods would lack its recalls and pushed images: upgrade with --set replicas=1 first, wait for the rollout, and then raise replicas" }}
{{- end }}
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
