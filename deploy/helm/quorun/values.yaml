# These values need three hosts with 4 cores, 4 GiB of memory and 20 GiB of free disk, and one more
# for each executor. values-small.yaml fits one host with 2 cores. values-native.yaml needs no
# privileged container.

image:
  # Required: HOST/PATH below which the images `node`, `sandbox` and `native` are.
  registry: ""
  # Version of Quorun, which is the tag of the images. Default: the chart's appVersion.
  tag: ""
  # Secret of the type kubernetes.io/dockerconfigjson, for Quorun's images and those of languages and sessions.
  pullSecret: ""

# Secret with the keys cluster-secret, tokens.toml, admin-token and metrics-token. The nodes see all
# its keys in /etc/quorun. Default: the chart generates one, and keeps it across upgrades.
existingSecret: ""
# More entries for the generated tokens.toml, such as {name: judge, role: submit, sha256: "…"}.
tokens: []

# Options of `quorun serve` for all nodes, such as {max-queue: 5000}.
settings: {}
# More sources of variables, such as a Secret with the keys of an object storage.
envFrom: []
# Time in which a container must answer a probe of the kubelet.
probeTimeoutSeconds: 5

voters:
  # 3 or 5. It cannot change after the installation.
  replicas: 3
  # Lets a voter with an empty volume join the running cluster. A new cluster does not form with it.
  rejoin: false
  # Lets a voter with an empty volume wait until a backup is restored into it.
  restore: false
  # Size and class cannot change after the installation. To grow a volume, edit its claim.
  storage: 20Gi
  storageClass: ""
  settings: { slots: 2 }
  # required: no two pods of the group share a host. preferred: only if there is no other.
  antiAffinity: required
  resources:
    requests: { cpu: 500m, memory: 512Mi }
  # Existing service account, such as one with a cloud role. Default: that of the namespace.
  serviceAccountName: ""
  nodeSelector: {}
  tolerations: []

executors:
  # Applies without autoscaling.
  replicas: 0
  # Time that a leaving executor waits for its jobs. Other nodes repeat the rest.
  drainSeconds: 120
  settings: { slots: 2 }
  antiAffinity: preferred
  resources:
    requests: { cpu: 250m, memory: 512Mi }
  # Existing service account, such as one with a cloud role. Default: that of the namespace.
  serviceAccountName: ""
  nodeSelector: {}
  tolerations: []

# Does not apply to pods with the setting {executor: native}.
engine:
  # Socket of an engine on each host, which may be rootless. Default: each pod has its own
  # daemon, in a privileged container.
  hostSocket: ""
  # Image with dockerd, the client and a shell.
  image: docker:29-dind
  # More options of dockerd, such as --add-runtime=runsc=/usr/local/bin/runsc.
  args: []
  # Programs count towards this container: request a core and the memory of a job for each slot, and
  # the memory of sessions. Its storage holds the sandbox image and what sessions write.
  resources:
    requests: { cpu: 2, memory: 2Gi, ephemeral-storage: 10Gi }
  # For the client that asks the daemon to pull the sandbox image.
  pullResources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { cpu: 1, memory: 256Mi }

autoscaling:
  # none, hpa (with the Prometheus adapter) or keda
  kind: none
  minReplicas: 1
  maxReplicas: 20
  # Target number of queued and running jobs for each executor.
  jobsPerExecutor: 4
  # Target of the expected time in the queue.
  waitSeconds: 10
  # Required for keda: URL of the Prometheus that scrapes the nodes.
  prometheus: ""
  behavior:
    scaleUp:
      policies: [{ type: Pods, value: 4, periodSeconds: 60 }]
    scaleDown:
      stabilizationWindowSeconds: 300
      policies: [{ type: Pods, value: 2, periodSeconds: 60 }]

service:
  type: ClusterIP
  annotations: {}

# Has the Prometheus operator scrape all nodes.
podMonitor:
  enabled: false
  labels: {}

networkPolicy:
  enabled: true
  # Peers that reach the HTTP port, Prometheus included. Default: all.
  clients: []
  # Rules for traffic other than DNS and that between nodes: the registry, callbacks, an object
  # storage, hosts for jobs. Default: all is allowed.
  egress: [{}]
