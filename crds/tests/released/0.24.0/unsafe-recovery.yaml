# Asks how the groups could continue without the nodes 2 and 3. Nothing happens until approvedProposal has the hash from
# status.proposal; then acknowledged writes may be lost.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvUnsafeRecovery
metadata:
  name: two-disks
spec:
  clusterRef: {name: orders}
  lostNodes: [2, 3]
