# Six nodes in three zones. The cluster keeps serving if a zone fails or a node restarts.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: catalogue
spec:
  version: 0.24.0
  nodes: 6
  groups:
    count: 64
  storage:
    size: 100Gi
    storageClassName: fast-ssd
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  placement:
    enforcement: Required
    priorityClassName: stores
  recovery:
    replaceLostNodes: WhenDown
  tls:
    mode: Required
