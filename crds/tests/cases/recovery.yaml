# Rules of DtKvUnsafeRecovery; see cluster.yaml.
kind: DtKvUnsafeRecovery
base:
  apiVersion: dtkv.dev/v1alpha1
  kind: DtKvUnsafeRecovery
  metadata: {name: evening}
  spec: {clusterRef: {name: orders}, lostNodes: [2, 3]}
cases:
- {name: the least that there is, new: {}}
- {name: another cluster, old: {}, new: {spec: {clusterRef: {name: other}}}, refused: cannot be changed}
- {name: no lost node, new: {spec: {lostNodes: []}}, refused: lostNodes}
- {name: an approval, old: {status: {phase: ProposalReady}}, new: {spec: {approvedProposal: abc}}}
- {name: other nodes after it, old: {status: {phase: Running}}, new: {spec: {lostNodes: [1]}}, refused: once it has begun}
