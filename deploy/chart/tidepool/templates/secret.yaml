{{- if and .Values.cluster.enabled (not .Values.cluster.existingSecret) }}
{{- $name := include "tidepool.secretName" . }}
{{- $key := .Values.cluster.secretKey }}
{{- $there := lookup "v1" "Secret" .Release.Namespace $name }}
{{- /* Every cluster has one of these namespaces; the release's may be yet to be made. */}}
{{- if not (or $there (lookup "v1" "Namespace" "" .Release.Namespace) (lookup "v1" "Namespace" "" "default")) }}
{{- fail (printf "cluster.existingSecret is required when the chart is rendered without cluster access, as by Argo CD, helm template or --dry-run=client: each rendering would generate a new cluster secret, and members with different secrets cannot find each other. Create one, and set its name:\n  kubectl --namespace %s create secret generic tidepool-gossip --from-literal=secret=\"$(openssl rand -hex 32)\"\n  cluster: {existingSecret: tidepool-gossip}\nA single replica that will never be scaled can set cluster.enabled=false instead." .Release.Namespace) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
type: Opaque
data:
  {{- /* Made once: what is there stays, as members that have another secret are no members. */}}
  {{ $key }}: {{ dig "data" $key (randAlphaNum 48 | b64enc) (default dict $there) | quote }}
{{- end }}
