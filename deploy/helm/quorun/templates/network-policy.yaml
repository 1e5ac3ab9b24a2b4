{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorun.name" . }}
  labels: {{- include "quorun.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "quorun.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{ port: 7000 }, { port: 8080 }]
      from:
        - podSelector:
            matchLabels: {{- include "quorun.selector" . | nindent 14 }}
    - ports: [{ port: 8080 }]
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels: {{- include "quorun.selector" . | nindent 14 }}
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    {{- range .Values.networkPolicy.egress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
