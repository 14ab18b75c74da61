{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tidepool.fullname" . }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "tidepool.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: door}]
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- if include "tidepool.imageList" $ }}
        - podSelector:
            matchLabels: {{- include "tidepool.imageListSelector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
    {{- if and .Values.admin.expose .Values.networkPolicy.admin }}
    - ports: [{port: admin}]
      from: {{- toYaml .Values.networkPolicy.admin | nindent 8 }}
    {{- end }}
    {{- if and (include "tidepool.monitored" .) .Values.networkPolicy.metrics }}
    - ports: [{port: metrics}]
      from: {{- toYaml .Values.networkPolicy.metrics | nindent 8 }}
    {{- end }}
    {{- if .Values.cluster.enabled }}
    - ports: {{- include "tidepool.memberPorts" . | nindent 8 }}
      from:
        - podSelector:
            matchLabels: {{- include "tidepool.selector" . | nindent 14 }}
    {{- end }}
  egress:
    {{- if .Values.cluster.enabled }}
    - ports: {{- include "tidepool.memberPorts" . | nindent 8 }}
      to:
        - podSelector:
            matchLabels: {{- include "tidepool.selector" . | nindent 14 }}
    {{- end }}
    - ports: # names; some resolvers listen at 5353 behind their Service
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    {{- if .Values.networkPolicy.egressPorts }}
    {{- include "tidepool.egress" . | nindent 4 }}
    {{- end }}
    {{- with .Values.networkPolicy.extraEgress }}{{ toYaml . | nindent 4 }}{{ end }}
{{- if include "tidepool.setsUp" . }}
---
# The pods that configure nodes connect only to the API server. A policy sees the port behind its Service, which varies by distribution.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tidepool.fullname" . }}-nodes
  labels: {{- include "tidepool.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "tidepool.nodesSelector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress:
    - ports: [{port: 443}, {port: 6443}, {port: 8443}, {port: 16443}]
{{- end }}
{{- end }}

{{- define "tidepool.memberPorts" -}}
- {port: 7946, protocol: TCP}
- {port: 7946, protocol: UDP}
- {port: 7947, protocol: TCP}
{{- end -}}
