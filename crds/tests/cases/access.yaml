# Rules of DtKvAccess; see cluster.yaml.
kind: DtKvAccess
base:
  apiVersion: dtkv.dev/v1alpha1
  kind: DtKvAccess
  metadata: {name: checkout}
  spec: {clusterRef: {name: orders}, who: [{anyone: true}], allow: [{prefix: "", verbs: [read]}]}
cases:
- {name: the least that there is, new: {}}
- {name: nobody, new: {spec: {who: []}}, refused: who}
- {name: not anyone, new: {spec: {who: [{anyone: false}]}}, refused: exactly one}
- {name: two in one, new: {spec: {who: [{token: {secretName: a}, serviceAccount: {name: a}}]}}, refused: exactly one}
- {name: a verb that is none, new: {spec: {allow: [{prefix: a, verbs: [delete]}]}}, refused: verbs}
- {name: no groups, new: {spec: {allow: [{prefix: a, verbs: [read], groups: []}]}}, refused: groups}
- {name: a group that is none, new: {spec: {allow: [{prefix: a, verbs: [read], groups: [-1]}]}}, refused: groups}
- {name: another cluster, old: {}, new: {spec: {clusterRef: {name: others}}}, refused: clusterRef cannot be changed}
- {name: people, new: {spec: {who: [{user: ann@example.com}, {group: Domain Admins}]}}}
- {name: a user in a group, new: {spec: {who: [{user: a, group: b}]}}, refused: exactly one}
