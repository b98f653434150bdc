apiVersion: v2
name: dtkv-operator
description: The Kubernetes operator of DtKV, a sharded and replicated key-value store
type: application
version: 0.27.0
appVersion: 0.27.0
kubeVersion: ">=1.30.0-0"
keywords: [dtkv, key-value, raft, operator]
