apiVersion: v2
name: dtkv-cluster
description: A DtKV cluster, managed by the DtKV operator
type: application
version: 0.27.0
appVersion: 0.27.0
kubeVersion: ">=1.30.0-0"
keywords: [dtkv, key-value, raft, database]
