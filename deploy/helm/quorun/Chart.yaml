apiVersion: v2
name: quorun
description: A cluster that runs untrusted programs in sandboxes
version: 2.0.0
appVersion: 2.0.0
# for sidecar containers and the start ordinal of a StatefulSet
kubeVersion: ">=1.29.0-0"
