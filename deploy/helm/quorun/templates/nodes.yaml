{{- $name := include "quorun.name" . }}
{{- $installed := dig "data" "peers" "" (lookup "v1" "ConfigMap" .Release.Namespace $name) }}
{{- if and $installed (ne $installed (include "quorun.peers" .)) }}
{{- fail "voters.replicas cannot change: the list of voters identifies the cluster. Add executors instead" }}
{{- end }}
# Apart from the pods, so that a change of voters.rejoin restarts none while a voter is missing.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "quorun.labels" . | nindent 4 }}
data:
  peers: {{ include "quorun.peers" . | quote }}
  join: {{ .Values.voters.rejoin | ternary (include "quorun.url" .) "" | quote }}
{{- /* Executors have stable names too: a node that joins replaces the lost one with its address. */}}
{{- range $role, $group := dict "voter" .Values.voters "executor" .Values.executors }}
{{- $selector := print (include "quorun.selector" $) "\napp.kubernetes.io/component: " $role }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-{{ $role }}
  labels: {{- include "quorun.labels" $ | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  {{- if or (eq $role "voter") (eq $.Values.autoscaling.kind "none") }}
  replicas: {{ $group.replicas }}
  {{- end }}
  ordinals: { start: 1 }
  # No voter is ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: node
    spec: {{- include "quorun.pod" (dict "Values" $.Values "Release" $.Release "Chart" $.Chart "Files" $.Files "role" $role "group" $group) | nindent 6 }}
  {{- if eq $role "voter" }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $group.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ $group.storage }} }
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-{{ $role }}
  labels: {{- include "quorun.labels" $ | nindent 4 }}
spec:
  maxUnavailable: {{ eq $role "voter" | ternary 1 "25%" }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
