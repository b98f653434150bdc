# All fields. Moves replicas to two new nodes, four at a time, once the plan is approved.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvRebalance
metadata:
  name: fill-new-nodes
spec:
  clusterRef:
    name: orders
  mode: AddNodes
  nodes: [6, 7]
  approval: Manual
  approvedProposal: 5f3a9c21
  maxConcurrentMoves: 4
  stopped: false
