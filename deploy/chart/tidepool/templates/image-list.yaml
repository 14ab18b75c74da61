{{- /* A CronJob tells the members which images this cluster runs. It reads the Kubernetes API and sends the list to the members' Service,
with a token that is good for nothing else. */ -}}
{{- with include "tidepool.imageList" . | fromYaml }}
{{- $list := . }}
{{- with $ }}
{{- if and (not .Values.cluster.enabled) (include "tidepool.several" .) }}
{{- fail "imageList.enabled needs cluster.enabled or a single replica: otherwise only the pod that happens to get the list would know it" }}
{{- end }}
{{- $name := include "tidepool.imageListName" . }}
{{- /* Objects without a namespace must differ between releases of the same name. */}}
{{- $clusterName := printf "%s:%s" .Release.Namespace $name }}
{{- $job := include "tidepool.imageListJob" . }}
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
  - {apiGroups: [""], resources: [services], resourceNames: [{{ include "tidepool.fullname" . }}], verbs: [get]}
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
      {{- $job | nindent 6 }}
{{- if not (dig "status" "lastScheduleTime" "" (lookup "batch/v1" "CronJob" .Release.Namespace $name)) }}
---
# The first list does not wait for the schedule. The name follows the template, which is immutable.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ sha256sum $job | trunc 8 }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
spec:
  backoffLimit: 7 # the members may still be starting
  {{- $job | replace "restartPolicy: Never" "restartPolicy: OnFailure" | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
