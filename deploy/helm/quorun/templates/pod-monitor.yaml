{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "quorun.name" . }}
  labels: {{ merge (include "quorun.labels" . | fromYaml) .Values.podMonitor.labels | toJson }}
spec:
  selector:
    matchLabels: {{- include "quorun.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      interval: 15s
      authorization:
        credentials: { name: {{ include "quorun.secret" . }}, key: metrics-token }
      # Rules, dashboards and autoscalers tell clusters apart by `job`.
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ include "quorun.name" . }} }
{{- end }}
