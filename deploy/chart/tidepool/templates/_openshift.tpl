{{- /* OpenShift's restricted-v2 policy assigns the user and the group from the namespace's range, and rejects a pod that names others. So the
chart's default IDs are left out there. They stay where that policy does not apply anyway (host ports, host paths), and in a StatefulSet that
already runs with them under another policy, whose files belong to that user. */ -}}
{{- define "tidepool.podSecurityContext" -}}
{{- $context := deepCopy .Values.podSecurityContext -}}
{{- $mode := toString .Values.openShift -}}
{{- $adapts := eq $mode "true" -}}
{{- $isRestricted := and (eq .Values.kind "StatefulSet") (not .Values.persistence.hostPath) -}}
{{- if and (not (has $mode (list "true" "false"))) $isRestricted (.Capabilities.APIVersions.Has "security.openshift.io/v1") -}}
{{- $running := default dict (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "tidepool.fullname" .)) -}}
{{- $adapts = not (and (dig "status" "replicas" 0 $running) (dig "spec" "template" "spec" "securityContext" "runAsUser" 0 $running)) -}}
{{- end -}}
{{- range list "runAsUser" "runAsGroup" "fsGroup" -}}
{{- if and $adapts (eq (get $context . | int) 65532) }}{{ $_ := unset $context . }}{{ end -}}
{{- end -}}
{{ toYaml $context }}
{{- end -}}
