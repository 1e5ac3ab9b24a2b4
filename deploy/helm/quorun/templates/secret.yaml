{{- if not .Values.existingSecret }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "quorun.name" .) }}
{{- $data := dict }}
{{- range list "cluster-secret" "admin-token" "metrics-token" }}
{{- $_ := dig "data" . "" $installed | b64dec | default (print "quorun_" (randAlphaNum 43)) | set $data . }}
{{- end }}
{{- $admin := dict "name" "admin" "role" "admin" "sha256" (get $data "admin-token" | sha256sum) }}
{{- $metrics := dict "name" "metrics" "role" "read" "sha256" (get $data "metrics-token" | sha256sum) }}
{{- $tokens := "" }}
{{- range concat (list $admin $metrics) .Values.tokens }}
{{- $tokens = print $tokens "[[token]]\n" }}
{{- range $key, $value := . }}
{{- /* TOML reads the scalars and lists of JSON, but not its objects. */}}
{{- if kindIs "map" $value }}
{{- range $inner, $limit := $value }}
{{- $tokens = printf "%s%s.%s = %s\n" $tokens $key $inner (toJson $limit) }}
{{- end }}
{{- else }}
{{- $tokens = printf "%s%s = %s\n" $tokens $key (toJson $value) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "quorun.name" . }}
  labels: {{- include "quorun.labels" . | nindent 4 }}
  annotations:
    # like the volumes of the voters
    helm.sh/resource-policy: keep
data:
  {{- range $key, $value := set $data "tokens.toml" $tokens }}
  {{ $key }}: {{ b64enc $value }}
  {{- end }}
{{- else if .Values.tokens }}
{{- fail "`tokens` and `existingSecret` cannot be combined" }}
{{- end }}
