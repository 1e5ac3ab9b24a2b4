{{- $name := include "quorun.name" . }}
{{- with .Values.autoscaling }}
{{- if eq .kind "hpa" }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}-executor
  labels: {{- include "quorun.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}-executor }
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  behavior: {{ toJson .behavior }}
  metrics:
    # Running jobs count too, or executors that just keep the queue empty would be removed.
    - type: External
      external:
        metric:
          name: quorun_unfinished_jobs
          selector:
            matchLabels: { job: {{ $name }} }
        target: { type: AverageValue, averageValue: {{ quote .jobsPerExecutor }} }
    - type: External
      external:
        metric:
          name: quorun_queue_wait_seconds
          selector:
            matchLabels: { job: {{ $name }} }
        target: { type: Value, value: {{ quote .waitSeconds }} }
{{- else if eq .kind "keda" }}
{{- $cluster := printf "namespace=%q,job=%q" $.Release.Namespace $name }}
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $name }}-executor
  labels: {{- include "quorun.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}-executor }
  minReplicaCount: {{ .minReplicas }}
  maxReplicaCount: {{ .maxReplicas }}
  advanced:
    horizontalPodAutoscalerConfig:
      behavior: {{ toJson .behavior }}
  triggers:
    - type: prometheus
      metricType: AverageValue
      metadata:
        serverAddress: {{ required "set autoscaling.prometheus to the URL of Prometheus" .prometheus | quote }}
        threshold: {{ quote .jobsPerExecutor }}
        ignoreNullValues: "false"
        query: sum(max by (state) (quorun_ledger_jobs{ {{- $cluster }},state=~"queued|running"}))
    - type: prometheus
      metricType: Value
      metadata:
        serverAddress: {{ quote .prometheus }}
        threshold: {{ quote .waitSeconds }}
        ignoreNullValues: "false"
        query: >-
          max(quorun_ledger_jobs{ {{- $cluster }},state="queued"})
          / clamp_min(sum(rate(quorun_attempts_finished_total{ {{- $cluster -}} }[2m])) or vector(0), 0.01)
{{- end }}
{{- end }}
