# Values for a trial on one host with 2 cores and 6 GiB of memory, which holds the voters and up to
# two executors. Each pod needs 6 GiB of its disk. The cluster does not survive the loss of the host.
settings: { session-memory-mb: 384, session-disk-mb: 512 }

voters:
  storage: 2Gi
  settings: { slots: 1 }
  antiAffinity: preferred
  resources:
    requests: { cpu: 50m, memory: 128Mi }

executors:
  settings: { slots: 1 }
  resources:
    requests: { cpu: 50m, memory: 128Mi }

engine:
  resources:
    requests: { cpu: 100m, memory: 768Mi, ephemeral-storage: 6Gi }
