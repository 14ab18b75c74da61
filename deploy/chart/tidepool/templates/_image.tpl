{{- /* The image that the user chose, or else the one that this chart was released with. */ -}}
{{- define "tidepool.image" -}}
{{- $tag := coalesce .Values.image.digest .Values.image.tag (index .Chart.Annotations "tidepool/image-digest") .Chart.AppVersion -}}
{{ .Values.image.repository }}{{ if not (contains "@" .Values.image.repository) }}{{ hasPrefix "sha256:" $tag | ternary "@" ":" }}{{ $tag }}{{ end }}
{{- end -}}
