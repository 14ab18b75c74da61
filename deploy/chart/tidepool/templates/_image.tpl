{{- /* The image that the user chose, or else the one that this chart was released with. */ -}}
{{- define "tidepool.image" -}}
{{- $chosen := include "tidepool.inheritedDigest" . | empty | ternary .Values.image.tag "" -}}
{{- $tag := coalesce .Values.image.digest $chosen (index .Chart.Annotations "tidepool/image-digest") .Chart.AppVersion -}}
{{ .Values.image.repository }}{{ if not (contains "@" .Values.image.repository) }}{{ hasPrefix "sha256:" $tag | ternary "@" ":" }}{{ $tag }}{{ end }}
{{- end -}}

{{- /* image.tag, if it is not the user's choice. Chart 1.0.0 was released with its digest there, and --reuse-values carries that along in a
way that templates cannot tell from the user's own values. So it counts as inherited only if the values stem from 1.0.0, the repository is
the one that this chart was released for, and the digest is the one that runs. The members' workload remembers the result, because its
image no longer shows it after the upgrade. */ -}}
{{- define "tidepool.inheritedDigest" -}}
{{- $tag := toString .Values.image.tag -}}
{{- $hasNewValues := and (hasKey .Values.image "digest") (hasKey .Values.service "trafficDistribution") (hasKey (default dict .Values.imageList) "extraImages") -}}
{{- if and (not $hasNewValues) (hasPrefix "sha256:" $tag) (index .Chart.Annotations "tidepool/image-digest") -}}
{{- $name := include "tidepool.fullname" . -}}
{{- with or (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) (lookup "apps/v1" "DaemonSet" .Release.Namespace $name) -}}
{{- $remembered := dig "annotations" "tidepool/inherited-digest" "" .metadata -}}
{{- $released := index $.Chart.Annotations "tidepool/image-repository" -}}
{{- $runsReleased := and (eq $.Values.image.repository $released) (eq (first .spec.template.spec.containers).image (printf "%s@%s" $released $tag)) -}}
{{- if or (eq $remembered $tag) (and (not $remembered) $runsReleased) }}{{ $tag }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
