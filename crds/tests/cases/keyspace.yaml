# Rules of DtKvKeyspace; see cluster.yaml.
kind: DtKvKeyspace
base:
  apiVersion: dtkv.dev/v1alpha1
  kind: DtKvKeyspace
  metadata: {name: carts}
  spec: {clusterRef: {name: orders}}
cases:
- {name: the least that there is, new: {}}
- {name: the limits, new: {metadata: {name: kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk}, spec: {partitionDepth: 8, shards: 64, quota: 1024}}}
- {name: a long name, new: {metadata: {name: kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk}}, refused: at most 63}
- {name: shards without a depth, new: {spec: {shards: 2}}, refused: requires spec.partitionDepth}
- {name: too many shards, new: {spec: {partitionDepth: 1, shards: 65}}, refused: "64"}
- {name: a quota of nothing, new: {spec: {quota: 0}}, refused: at least 1Ki}
- {name: a unit of the command line, new: {spec: {quota: 8GiB}}, refused: like 8Gi}
- {name: the right to operate, new: {spec: {access: [{serviceAccount: a, verbs: [operate]}]}}, refused: verbs}
- {name: destroy, old: {}, new: {spec: {destroy: carts}}}
- {name: destroy another, old: {}, new: {spec: {destroy: bank.carts}}, refused: the name of this object}
- {name: a quota, old: {}, new: {spec: {quota: 8Gi}}}
- {name: a depth, old: {}, new: {spec: {partitionDepth: 1}}, refused: partitionDepth cannot be changed}
- {name: more shards, old: {spec: {partitionDepth: 1}}, new: {spec: {shards: 3}}}
- {name: a maximum, new: {spec: {partitionDepth: 1, maxShards: 64}}}
- {name: a maximum without a depth, new: {spec: {maxShards: 2}}, refused: requires spec.partitionDepth}
- {name: a maximum below the shards, new: {spec: {partitionDepth: 1, shards: 4, maxShards: 2}}, refused: at least spec.shards}
- {name: another cluster, old: {}, new: {spec: {clusterRef: {namespace: other}}}, refused: clusterRef cannot be changed}
- {name: a history, old: {}, new: {spec: {history: {age: 90d}}}}
- {name: the least history, new: {spec: {history: {age: 1s, size: 65536}}}}
- {name: the most history, new: {spec: {history: {age: 9999d, size: 1Gi}}}}
- {name: no more history, old: {spec: {history: {age: 90d}}}, new: {spec: {history: null}}}
- {name: a history that is turned off, old: {spec: {history: {age: 90d}}}, new: {spec: {history: {age: "off"}}}}
- {name: a history without an age, new: {spec: {history: {size: 1Mi}}}, refused: age}
- {name: an age of nothing, new: {spec: {history: {age: 0d}}}, refused: like 90d}
- {name: an age without a unit, new: {spec: {history: {age: "90"}}}, refused: like 90d}
- {name: too small a history, new: {spec: {history: {age: 1d, size: 63Ki}}}, refused: from 64Ki to 1Gi}
- {name: too large a history, new: {spec: {history: {age: 1d, size: 1025Mi}}}, refused: from 64Ki to 1Gi}
- {name: rate limits, old: {}, new: {spec: {rateLimits: {operationsPerSecond: 500, bytesPerSecond: 10Mi}}}}
- {name: the lowest rate limits, new: {spec: {rateLimits: {operationsPerSecond: 1, bytesPerSecond: 1024}}}}
- {name: no more rate limits, old: {spec: {rateLimits: {operationsPerSecond: 500}}}, new: {spec: {rateLimits: null}}}
- {name: no operations at all, new: {spec: {rateLimits: {operationsPerSecond: 0}}}, refused: operationsPerSecond}
- {name: too few bytes a second, new: {spec: {rateLimits: {bytesPerSecond: 1023}}}, refused: at least 1Ki}
