{{/* Specification of a pod. Takes the top context with `role` (voter, executor) and `group` (its values). */}}
{{- define "quorun.pod" -}}
{{- $registry := required "set image.registry to the HOST/PATH of the released images" .Values.image.registry | trimSuffix "/" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- $engine := .Values.engine -}}
{{- $socket := print "unix:///run/engine/" ($engine.hostSocket | default "docker.sock" | base) -}}
{{- $voter := eq .role "voter" -}}
{{- $probe := .Values.probeTimeoutSeconds | default 5 -}}
{{- $settings := mergeOverwrite (deepCopy .Values.settings) .group.settings -}}
{{- $native := eq (get $settings "executor" | toString) "native" -}}
automountServiceAccountToken: false
# A Service named quorun would add variables that look like settings.
enableServiceLinks: false
terminationGracePeriodSeconds: {{ add 45 (.group.drainSeconds | default 0) }}
{{- with .Values.image.pullSecret }}
imagePullSecrets:
  - name: {{ . }}
{{- end }}
{{- with .group.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
nodeSelector: {{ toJson .group.nodeSelector }}
tolerations: {{ toJson .group.tolerations }}
affinity:
  podAntiAffinity:
    {{- $labels := set (include "quorun.selector" . | fromYaml) "app.kubernetes.io/component" .role }}
    {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $labels) }}
    {{- if eq .group.antiAffinity "required" }}
    requiredDuringSchedulingIgnoredDuringExecution:
      - {{ toJson $term }}
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm: {{ toJson $term }}
    {{- end }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ toJson $labels }}
{{- if $native }}
# With this, the pod's pause container reaps orphans.
shareProcessNamespace: true
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
{{- else if not $engine.hostSocket }}
initContainers:
  # A sidecar stops after the node has finished its jobs. The node waits for it by itself.
  - name: engine
    image: {{ $engine.image }}
    restartPolicy: Always
    command: [sh, -c, {{ .Files.Get "scripts/engine.sh" | toJson }}, engine]
    # Sandboxes have no network, and the daemon has no TCP port.
    args: {{ concat (list (print "--host=" $socket) "--bridge=none" "--iptables=false" "--ip6tables=false") $engine.args | toJson }}
    securityContext:
      privileged: true
    resources: {{ toJson $engine.resources }}
    volumeMounts:
      - { name: engine-socket, mountPath: /run/engine }
      - { name: engine-data, mountPath: /var/lib/docker }
{{- end }}
containers:
  - name: node
    image: {{ $registry }}/{{ $native | ternary "native" "node" }}:{{ $tag }}
    {{- if $voter }}
    {{- if .group.restore }}
    command: [sh, -c, 'trap exit TERM; until [ -d "$QUORUN_DATA" ]; do sleep 1; done; exec quorun serve']
    {{- else }}
    command: [quorun, serve]
    {{- end }}
    lifecycle:
      preStop:
        exec:
          # The Service drops the pod meanwhile. On SIGTERM, the node drains itself.
          command: [sleep, "5"]
    {{- else }}
    # The hook also runs before a restart of the container, and a node that has left needs a new id.
    command: [sh, -c, 'rm -rf "$QUORUN_DATA" && exec quorun serve']
    lifecycle:
      preStop:
        exec:
          command: [quorun, cluster, leave, "--url=http://127.0.0.1:8080", "--wait-s={{ int .group.drainSeconds }}"]
    {{- end }}
    envFrom: {{ toJson .Values.envFrom }}
    env:
      - name: POD
        valueFrom:
          fieldRef: { fieldPath: metadata.name }
      {{- if $voter }}
      - name: QUORUN_ID
        valueFrom:
          fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
      - { name: QUORUN_PEERS, value: {{ include "quorun.peers" . | quote }} }
      - name: QUORUN_JOIN
        valueFrom:
          configMapKeyRef: { name: {{ include "quorun.name" . }}, key: join }
      {{- else }}
      - { name: QUORUN_JOIN, value: {{ include "quorun.url" . | quote }} }
      {{- if $native }}
      # The image's defaults are those of a single node.
      - { name: QUORUN_ID, value: "" }
      - { name: QUORUN_PEERS, value: "" }
      {{- end }}
      - { name: QUORUN_EXECUTOR_ONLY, value: "true" }
      - { name: QUORUN_ADVERTISE_PEER, value: "$(POD).{{ include "quorun.domain" . }}:7000" }
      {{- end }}
      - { name: QUORUN_ADVERTISE_HTTP, value: "$(POD).{{ include "quorun.domain" . }}:8080" }
      - { name: QUORUN_HTTP, value: "0.0.0.0:8080" }
      - { name: QUORUN_PEER, value: "0.0.0.0:7000" }
      - { name: QUORUN_DATA, value: /data/node }
      - { name: QUORUN_CLUSTER_SECRET_FILE, value: /etc/quorun/cluster-secret }
      - { name: QUORUN_TOKENS, value: /etc/quorun/tokens.toml }
      - { name: QUORUN_TOKEN_FILE, value: /etc/quorun/admin-token }
      {{- if not $native }}
      - { name: DOCKER_HOST, value: {{ quote $socket }} }
      - { name: DOCKER_CONFIG, value: /etc/registry }
      {{- end }}
      {{- range $option, $value := $settings }}
      - name: QUORUN_{{ $option | upper | replace "-" "_" }}
        {{- /* Without toJson, a million would be written as 1e+06. */}}
        value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
      {{- end }}
    ports:
      - { name: http, containerPort: 8080 }
      - { name: peer, containerPort: 7000 }
    # A node may convert its data directory, or wait to be admitted, before it answers.
    startupProbe:
      httpGet: { path: /healthz, port: http }
      periodSeconds: 2
      timeoutSeconds: {{ $probe }}
      failureThreshold: 900
    livenessProbe:
      httpGet: { path: /healthz, port: http }
      timeoutSeconds: {{ $probe }}
      failureThreshold: 6
    readinessProbe:
      # A pod needs its sandbox image to be ready, or an update could leave no node that has it.
      httpGet: { path: "/readyz?for=requests&image=true", port: http }
      periodSeconds: 2
      timeoutSeconds: {{ $probe }}
    securityContext: {{- include "quorun.securityContext" $native | nindent 6 }}
    resources: {{ toJson .group.resources }}
    volumeMounts:
      - { name: data, mountPath: /data }
      - { name: secret, mountPath: /etc/quorun, readOnly: true }
  {{- if $native }}
      - { name: sandboxes, mountPath: /tmp }
  {{- else }}
      {{- if .Values.image.pullSecret }}
      - { name: registry, mountPath: /etc/registry, readOnly: true }
      {{- end }}
      - { name: engine-socket, mountPath: /run/engine }
      {{- if not $engine.hostSocket }}
      # for the sockets between the node and its sandboxes
      - { name: engine-data, mountPath: /var/lib/docker/volumes, subPath: volumes }
      {{- end }}
  # It runs beside the node, so that a voter votes without the registry.
  - name: sandbox-image
    image: {{ $engine.image }}
    command: [sh, -c, {{ .Files.Get "scripts/sandbox-image.sh" | toJson }}]
    env:
      - { name: RELEASED, value: "{{ $registry }}/sandbox:{{ $tag }}" }
      - { name: LOCAL, value: "quorun/sandbox:{{ $tag }}" }
      - { name: DOCKER_HOST, value: {{ quote $socket }} }
      - { name: DOCKER_CONFIG, value: /etc/registry }
    securityContext: {{- include "quorun.securityContext" $native | nindent 6 }}
    resources: {{ toJson $engine.pullResources }}
    volumeMounts:
      - { name: engine-socket, mountPath: /run/engine }
      {{- if .Values.image.pullSecret }}
      - { name: registry, mountPath: /etc/registry, readOnly: true }
      {{- end }}
  {{- end }}
volumes:
  - name: secret
    secret: { secretName: {{ include "quorun.secret" . }}, defaultMode: 256 }
  {{- if not $voter }}
  - { name: data, emptyDir: {} }
  {{- end }}
  {{- if $native }}
  - { name: sandboxes, emptyDir: {} }
  {{- else if $engine.hostSocket }}
  # The directory, because a restarted engine has a new socket.
  - name: engine-socket
    hostPath: { path: {{ dir $engine.hostSocket | quote }}, type: Directory }
  {{- else }}
  - { name: engine-socket, emptyDir: {} }
  - { name: engine-data, emptyDir: {} }
  {{- end }}
  {{- with and (not $native) .Values.image.pullSecret }}
  - name: registry
    secret:
      secretName: {{ . }}
      items: [{ key: .dockerconfigjson, path: config.json }]
  {{- end }}
{{- end }}

{{/* Takes whether the pod is native. Others run as root, and the socket of a rootless engine, or a volume, may belong to another user. */}}
{{- define "quorun.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL]{{ if not . }}, add: [DAC_OVERRIDE]{{ end }} }
seccompProfile: { type: RuntimeDefault }
{{- end }}
