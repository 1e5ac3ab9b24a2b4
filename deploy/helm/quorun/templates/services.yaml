# Clients use the voters, so that a scale-in closes none of their connections.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorun.name" . }}
  labels: {{- include "quorun.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "quorun.selector" . | nindent 4 }}
    app.kubernetes.io/component: voter
  ports:
    - { name: http, port: 8080, targetPort: http }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorun.name" . }}-nodes
  labels: {{- include "quorun.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes have to find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "quorun.selector" . | nindent 4 }}
  ports:
    - { name: http, port: 8080, targetPort: http }
    - { name: peer, port: 7000, targetPort: peer }
