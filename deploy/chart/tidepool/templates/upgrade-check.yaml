{{- /* Before an upgrade changes anything, the new image checks the new configuration, in a pod that is made from the members' template. So
the server's own rules decide, and a configuration that it rejects never reaches the members' ConfigMap. */ -}}
{{- $config := include "tidepool.config" . | fromYaml }}
{{- /* The check cannot mount a member's data directory, so it would miss files there. The audit log need not exist. */}}
{{- $readsData := regexReplaceAll "(?m)^ *audit: .*$" (toYaml $config) "" | contains "/var/lib/tidepool/" }}
{{- if and .Release.IsUpgrade (ne (toString .Values.checkUpgrades) "false") (not $readsData) }}
{{- $name := printf "%s-check" (include "tidepool.fullname" .) }}
{{- $pod := include "tidepool.pod" . | fromYaml }}
{{- $member := first $pod.spec.containers }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  config.yaml: |
    {{- toYaml $config | nindent 4 }}
  secret: a stand-in for the Secret of the members, which this upgrade may be about to create
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240 # below helm's timeout
  template:
    metadata:
      # Not the members' labels, which would put it behind their Service.
      labels: {app.kubernetes.io/name: {{ $name }}, sidecar.istio.io/inject: "false"}
      {{- /* A sidecar that keeps running would keep the Job from completing. */}}
      {{- $noSidecars := dict "linkerd.io/inject" "disabled" "vault.hashicorp.com/agent-pre-populate-only" "true" }}
      annotations: {{- merge $noSidecars (default dict .Values.podAnnotations) | toYaml | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- omit $pod.spec "containers" "volumes" "affinity" "topologySpreadConstraints" "terminationGracePeriodSeconds" | toYaml | nindent 6 }}
      {{- with (default dict .Values.affinity).nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: check
          args: [config, check]
          {{- pick $member "image" "imagePullPolicy" "resources" "securityContext" "terminationMessagePolicy" "volumeMounts" | toYaml | nindent 10 }}
          env:
            {{- range $member.env }}
            {{- if eq .name "TIDEPOOL_CLUSTER_NAME" }}{{/* it selects a member's certificate */}}
            - {name: TIDEPOOL_CLUSTER_NAME, value: {{ include "tidepool.fullname" $ }}-0}
            {{- else }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- range $pod.spec.volumes }}
        {{- if or (eq .name "config") (eq .name "image-list") (and (eq .name "cluster") (not $.Values.cluster.existingSecret)) }}
        - {name: {{ .name }}, configMap: {name: {{ $name }}}}
        {{- else if ne .name "data" }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
{{- end }}
