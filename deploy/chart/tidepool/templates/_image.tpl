{{- /* The image that the user chose, or else the one that this chart was released with. */ -}}
{{- define "tidepool.image" -}}
{{- include "tidepool.checkImage" . -}}
{{- $tag := coalesce .Values.image.digest .Values.image.tag (index .Chart.Annotations "tidepool/image-digest") .Chart.AppVersion -}}
{{ .Values.image.repository }}{{ if not (contains "@" .Values.image.repository) }}{{ hasPrefix "sha256:" $tag | ternary "@" ":" }}{{ $tag }}{{ end }}
{{- end -}}

{{- /* --reuse-values must not keep an image that lacks security fixes. Chart 1.0.0 was released with its digest in image.tag, and values
that stem from it lack the keys of later charts. */ -}}
{{- define "tidepool.checkImage" -}}
{{- $tag := toString .Values.image.tag -}}
{{- $hasLaterKeys := and (hasKey .Values.image "digest") (hasKey .Values.service "trafficDistribution") -}}
{{- $isInherited := and (hasPrefix "sha256:" $tag) (not $hasLaterKeys) -}}
{{- $isReleased := eq .Values.image.repository (index .Chart.Annotations "tidepool/image-repository") -}}
{{- $isOld := and $isReleased (regexMatch "^[0-9]+[.][0-9]+[.][0-9]+$" $tag) (semverCompare "<1.6.0" $tag) -}}
{{- if and (or $isInherited $isOld) (not .Values.image.digest) (not (contains "@" .Values.image.repository)) -}}
{{- $why := ternary "was carried over from chart 1.0.0" "is older than 1.6.0" $isInherited -}}
{{- $remedy := printf "add --set image.tag= to run %s, or choose an image with image.digest" .Chart.AppVersion -}}
{{- fail (printf "image.tag %s %s, so it may lack security fixes: %s" $tag $why $remedy) -}}
{{- end -}}
{{- end -}}
