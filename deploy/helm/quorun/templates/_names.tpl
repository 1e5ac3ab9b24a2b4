{{/* Prefix of all names. That of a StatefulSet has at most 52 characters. That of a Service begins with a letter and has no dot. */}}
{{- define "quorun.name" -}}
{{- $name := regexReplaceAll "^([0-9])" .Release.Name "quorun-${1}" | replace "." "-" -}}
{{- contains "quorun" $name | ternary $name (print $name "-quorun") | trunc 43 | trimSuffix "-" -}}
{{- end }}

{{/* Domain below which each pod has its name. */}}
{{- define "quorun.domain" -}}
{{ include "quorun.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "quorun.url" -}}
http://{{ include "quorun.name" . }}.{{ .Release.Namespace }}.svc:8080
{{- end }}

{{- define "quorun.secret" -}}
{{ .Values.existingSecret | default (include "quorun.name" .) }}
{{- end }}

{{- define "quorun.selector" -}}
app.kubernetes.io/name: quorun
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorun.labels" -}}
{{ include "quorun.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "quorun.peers" -}}
{{- range $index := until (int .Values.voters.replicas) -}}
{{ if $index }},{{ end }}{{ add1 $index }}={{ include "quorun.name" $ }}-voter-{{ add1 $index }}.{{ include "quorun.domain" $ }}:7000
{{- end -}}
{{- end }}
