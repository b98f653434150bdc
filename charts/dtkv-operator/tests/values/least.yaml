# One process without rights beyond its namespace and without anything that may be left out.
replicaCount: 1
crds:
  install: false
rbac:
  clusterReader: false
  secrets: false
  aggregate: false
networkPolicy:
  enabled: false
podDisruptionBudget:
  enabled: false
