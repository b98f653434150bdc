apiVersion: v2
name: dtkv-operator
description: The Kubernetes operator of DtKV, a sharded and replicated key-value store
type: application
version: 0.9.1
appVersion: 0.9.1
kubeVersion: ">=1.30.0-0"
keywords: [dtkv, key-value, raft, operator]
