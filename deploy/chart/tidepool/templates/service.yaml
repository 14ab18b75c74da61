apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidepool.fullname" . }}
  labels: {{- include "tidepool.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- with .Values.service.ipFamilies }}
  ipFamilies: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with include "tidepool.trafficPolicy" . }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- $distribution := .Values.service.trafficDistribution | default "auto" }}
  {{- if not (has $distribution (list "auto" "none")) }}
  trafficDistribution: {{ $distribution }}
  {{- else if and (eq $distribution "auto") (semverCompare ">=1.31.0-0" .Capabilities.KubeVersion.Version) }}
  trafficDistribution: {{ ternary "PreferSameZone" "PreferClose" (semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version) }}
  {{- end }}
  {{- with or .Values.service.loadBalancerSourceRanges (and (eq .Values.service.type "LoadBalancer") .Values.clientNetworks) }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector: {{- include "tidepool.selector" . | nindent 4 }}
  ports:
    - name: door
      port: {{ .Values.service.port }}
      targetPort: door
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
---
# Where members find each other, ready or not. They forget a lost member once it is no longer listed here.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidepool.fullname" . }}-headless
  labels:
    {{- include "tidepool.labels" . | nindent 4 }}
    tidepool/members: "true"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "tidepool.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7946, targetPort: gossip, protocol: TCP}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
    - {name: peer, port: 7947, targetPort: peer}
    {{- if .Values.admin.expose }}
    - {name: admin, port: 5001, targetPort: admin}
    {{- end }}
    {{- if include "tidepool.monitored" . }}
    - {name: metrics, port: 5002, targetPort: metrics}
    {{- end }}
{{- if and .Values.cluster.enabled (include "tidepool.several" .) }}
---
# Where members meet while DNS is down. They derive this name from the headless Service's, and find the address in their environment.
# It also tells a starting member to wait for a peer, so a single replica has none.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidepool.fullname" . }}-headless-ip
  labels: {{- include "tidepool.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "tidepool.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7946, targetPort: gossip, protocol: TCP}
{{- end }}
