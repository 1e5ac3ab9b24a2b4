# What the suite adds to values-small.yaml: its images, and timeouts and disks for an emulated machine.
probeTimeoutSeconds: 60
service: { type: NodePort }
settings:
  pull: never
  heartbeat-ms: 2000
  election-ms: 10000
  node-timeout-ms: 30000
  max-cpu-ms: 600000
  max-wall-ms: 600000
voters:
  serviceAccountName: storage
  resources: { requests: { ephemeral-storage: 1Gi } }
executors:
  settings: { label: executor }
  resources: { requests: { ephemeral-storage: 1Gi } }
engine:
  image: 10.99.0.1:5000/quorun/engine:1
  args: ["--insecure-registry=10.99.0.1:5000"]
  resources:
    requests: { memory: 384Mi, ephemeral-storage: 1Gi }
    limits: { memory: 384Mi }
