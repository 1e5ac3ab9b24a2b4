apiVersion: v2
name: quorun
description: A cluster that runs untrusted programs in sandboxes
version: 1.1.0
appVersion: 1.1.0
# for sidecar containers and the start ordinal of a StatefulSet
kubeVersion: ">=1.29.0-0"
