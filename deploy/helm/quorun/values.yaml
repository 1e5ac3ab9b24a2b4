image:
  # Required: HOST/PATH below which the images `node` and `sandbox` are.
  registry: ""
  # Version of Quorun, which is the tag of both images. Default: the chart's appVersion.
  tag: ""
  # Secret of the type kubernetes.io/dockerconfigjson, for Kubernetes and for the engine.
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

voters:
  # 3 or 5. It cannot change after the installation.
  replicas: 3
  # Lets a voter with an empty volume join the running cluster. A new cluster does not form with it.
  rejoin: false
  storage: 20Gi
  storageClass: ""
  settings: { slots: 2 }
  # required: no two pods of the group share a machine. preferred: only if there is no other.
  antiAffinity: required
  resources:
    requests: { cpu: 500m, memory: 512Mi }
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
  nodeSelector: {}
  tolerations: []

engine:
  # Socket of an engine on each machine, which may be rootless. Default: each pod has its own
  # daemon, in a privileged container.
  hostSocket: ""
  # Image with dockerd and the client.
  image: docker:28-dind
  # More options of dockerd, such as --add-runtime=runsc=/usr/local/bin/runsc.
  args: []
  # Programs run below the daemon: request a core and the memory of a job for each slot.
  resources:
    requests: { cpu: 2, memory: 2Gi }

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
