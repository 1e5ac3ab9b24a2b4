# Values for pods without a container engine, which meet the Pod Security Standard "restricted". The
# machines need Linux 5.13 with Landlock.
settings: { executor: native }

# Programs count towards the node's container: request a core and the memory of a job for each slot,
# and the memory of sessions. Its storage holds what they write.
voters:
  resources:
    requests: { cpu: 2500m, memory: 2560Mi, ephemeral-storage: 5Gi }

executors:
  resources:
    requests: { cpu: 2250m, memory: 2560Mi, ephemeral-storage: 5Gi }
