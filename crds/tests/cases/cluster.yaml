# Rules of DtKvCluster. `old` and `new` are merge patches: `old` over the base, `new` over that. A case
# without `old` is a creation. `refused` is part of what the refusal says.
kind: DtKvCluster
base:
  apiVersion: dtkv.dev/v1alpha1
  kind: DtKvCluster
  metadata: {name: orders}
  spec: {version: 0.1.0}
cases:
- {name: the least that there is, new: {}}
- {name: a name of 40 characters, new: {metadata: {name: a123456789b123456789c123456789d123456789}}}
- {name: a name of 41 characters, new: {metadata: {name: a123456789b123456789c123456789d1234567890}}, refused: at most 40 characters}
- {name: a name with a dot, new: {metadata: {name: or.ders}}, refused: at most 40 characters}
- {name: a name that begins with a digit, new: {metadata: {name: 1orders}}, refused: at most 40 characters}
- {name: a name that is a service of another cluster, new: {metadata: {name: orders-peers}}, refused: must not end in -peers}
- {name: a name that is the settings of another cluster, new: {metadata: {name: orders-config}}, refused: must not end in -peers}

- {name: no version, new: {spec: {version: null}}, refused: version}
- {name: a version before a release, new: {spec: {version: 1.2.3-rc.1}}}
- {name: a version that is a tag, new: {spec: {version: latest}}, refused: must be a version like}
- {name: a version with two parts, new: {spec: {version: "1.2"}}, refused: must be a version like}
- {name: a version with a v, new: {spec: {version: v1.2.3}}, refused: must be a version like}
- {name: another version, old: {}, new: {spec: {version: 0.2.0}}}
- {name: an image, old: {}, new: {spec: {image: "registry/dtkv@sha256:0000"}}}
- {name: an image that is empty, new: {spec: {image: ""}}, refused: image}
- {name: a pull policy that is none, new: {spec: {imagePullPolicy: Sometimes}}, refused: imagePullPolicy}
- {name: a pull secret twice, new: {spec: {imagePullSecrets: [{name: a}, {name: a}]}}, refused: Duplicate value}

- {name: leader priorities, old: {}, new: {spec: {leaders: {zonePriorities: {a: 100}, nodePriorities: {"3": 0}}}}}
- {name: a leader priority above 100, new: {spec: {leaders: {zonePriorities: {a: 101}}}}, refused: zonePriorities}
- {name: a leader priority below 0, new: {spec: {leaders: {nodePriorities: {"3": -1}}}}, refused: nodePriorities}

- {name: one node for groups of one, new: {spec: {nodes: 1, groups: {replicas: 1}}}}
- {name: no node, new: {spec: {nodes: 0}}, refused: nodes}
- {name: too many nodes, new: {spec: {nodes: 257}}, refused: nodes}
- {name: fewer nodes than replicas, new: {spec: {nodes: 2}}, refused: at least spec.groups.replicas}
- {name: shrinking below the replicas, old: {spec: {nodes: 5}}, new: {spec: {nodes: 2}}, refused: at least spec.groups.replicas}
- {name: shrinking to the replicas, old: {spec: {nodes: 5}}, new: {spec: {nodes: 3}}}
- {name: nodes as text, new: {spec: {nodes: "3"}}, refused: nodes}
- {name: more replicas than nodes, old: {}, new: {spec: {groups: {replicas: 5}}}, refused: at least spec.groups.replicas}
- {name: nodes and replicas together, old: {}, new: {spec: {nodes: 5, groups: {replicas: 5}}}}
- {name: an even number of replicas, new: {spec: {nodes: 5, groups: {replicas: 4}}}, refused: "1, 3, 5 or 7"}
- {name: nine replicas, new: {spec: {nodes: 9, groups: {replicas: 9}}}, refused: replicas}
- {name: more groups, old: {spec: {groups: {count: 8}}}, new: {spec: {groups: {count: 64}}}}
- {name: fewer groups, old: {spec: {groups: {count: 8}}}, new: {spec: {groups: {count: 7}}}, refused: can only grow}
- {name: fewer groups by leaving them to the default, old: {spec: {groups: {count: 32}}}, new: {spec: {groups: null}}, refused: can only grow}
- {name: groups taken back that were never made, old: {spec: {groups: {count: 64}}, status: {groupsMade: 8}}, new: {spec: {groups: {count: 8}}}}
- {name: groups taken back that exist, old: {spec: {groups: {count: 64}}, status: {groupsMade: 8}}, new: {spec: {groups: {count: 7}}}, refused: can only grow}
- {name: groups taken back that are being made, old: {spec: {groups: {count: 64}}, status: {groupsMade: 8, layout: {first: 9, last: 64, replicas: 3, hash: h, nodes: []}}}, new: {spec: {groups: {count: 8}}}, refused: can only grow}
- {name: too many groups, new: {spec: {groups: {count: 10001}}}, refused: count}

- {name: a size in bytes as a number, new: {spec: {storage: {size: 10737418240}}}}
- {name: a size of zero as a number, new: {spec: {storage: {size: 0}}}, refused: at least 64Mi}
- {name: a size of zero, new: {spec: {storage: {size: "0"}}}, refused: at least 64Mi}
- {name: a size below the least, new: {spec: {storage: {size: 63Mi}}}, refused: at least 64Mi}
- {name: a negative size, new: {spec: {storage: {size: -1Gi}}}, refused: at least 64Mi}
- {name: a size that is none, new: {spec: {storage: {size: 10 Gi}}}, refused: at least 64Mi}
- {name: a size that becomes none, old: {}, new: {spec: {storage: {size: big}}}, refused: at least 64Mi}
- {name: a larger volume, old: {status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {storage: {size: 11Gi}}}}
- {name: a larger volume in another unit, old: {status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {storage: {size: 10241Mi}}}}
- {name: the same volume in another unit, old: {status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {storage: {size: 10240Mi}}}}
- {name: the same volume as a number, old: {status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {storage: {size: 10737418240}}}}
- {name: a smaller volume, old: {status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {storage: {size: 9Gi}}}, refused: can only grow}
- {name: a smaller volume by leaving it to the default, old: {spec: {storage: {size: 20Gi}}, status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {storage: null}}, refused: can only grow}
- {name: a smaller volume as a number, old: {status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {storage: {size: 10737418239}}}, refused: can only grow}
- {name: a size taken back that was not reached, old: {spec: {storage: {size: 20Gi}}, status: {bootstrappedAt: "2026-01-01T00:00:00Z", volumeSize: 10Gi}}, new: {spec: {storage: {size: 10Gi}}}}
- {name: a size taken back that was not reached to something between, old: {spec: {storage: {size: 20Gi}}, status: {bootstrappedAt: "2026-01-01T00:00:00Z", volumeSize: 10Gi}}, new: {spec: {storage: {size: 11Gi}}}}
- {name: a size taken back below what volumes have, old: {spec: {storage: {size: 20Gi}}, status: {bootstrappedAt: "2026-01-01T00:00:00Z", volumeSize: 10Gi}}, new: {spec: {storage: {size: 9Gi}}}, refused: can only grow}
- {name: another change while volumes are larger than asked for, old: {spec: {storage: {size: 10Gi}}, status: {bootstrappedAt: "2026-01-01T00:00:00Z", volumeSize: 12Gi}}, new: {spec: {paused: true}}}
- {name: a smaller volume before the first groups, old: {}, new: {spec: {storage: {size: 9Gi}}}}
- {name: a storage class, new: {spec: {storage: {storageClassName: fast}}}}
- {name: another storage class, old: {spec: {storage: {storageClassName: fast}}}, new: {spec: {storage: {storageClassName: slow}}}}
- {name: a storage class that goes, old: {spec: {storage: {storageClassName: fast}}}, new: {spec: {storage: {storageClassName: null}}}}
- {name: a storage class that comes, old: {}, new: {spec: {storage: {storageClassName: fast}}}}
- {name: a storage class that goes with all of storage, old: {spec: {storage: {storageClassName: fast}}}, new: {spec: {storage: null}}}
- {name: volumes that are deleted later, old: {}, new: {spec: {storage: {whenDeleted: Delete, whenScaled: Delete}}}}
- {name: a retention that is none, new: {spec: {storage: {whenDeleted: Keep}}}, refused: whenDeleted}

- {name: resources, new: {spec: {resources: {requests: {cpu: 2, memory: 8Gi}, limits: {memory: 8Gi}}}}}
- {name: a placement, new: {spec: {placement: {enforcement: Required, nodeSelector: {disk: nvme}, tolerations: [{key: dtkv, operator: Exists}], priorityClassName: high}}}}
- {name: another topology key, old: {}, new: {spec: {placement: {topologyKey: rack}}}, refused: topologyKey cannot be changed}
- {name: an enforcement that is none, new: {spec: {placement: {enforcement: Maybe}}}, refused: enforcement}
- {name: a topology key at the beginning, new: {spec: {placement: {topologyKey: rack}}}}
- {name: a topology key that is left to the default, old: {spec: {placement: {topologyKey: rack}}}, new: {spec: {placement: null}}, refused: topologyKey cannot be changed}

- {name: more moves per node than in all, new: {spec: {rebalance: {maxConcurrentMoves: 1, maxConcurrentMovesPerNode: 2}}}, refused: must not exceed maxConcurrentMoves}
- {name: no moves, new: {spec: {rebalance: {maxConcurrentMoves: 0}}}, refused: maxConcurrentMoves}
- {name: moves, old: {}, new: {spec: {rebalance: {maxConcurrentMoves: 8, maxConcurrentMovesPerNode: 4, mode: Manual, balanceLeaders: false, tolerancePercent: 5}}}}
- {name: a mode that is none, new: {spec: {rebalance: {mode: Off}}}, refused: mode}
- {name: an upgrade, old: {}, new: {spec: {upgrade: {strategy: OnDelete, minReadySeconds: 0, leaderEvictionTimeoutSeconds: 60, onEvictionTimeout: Proceed, maxNodes: 1}}}}
- {name: no node at all gets the new revision, new: {spec: {upgrade: {maxNodes: 0}}}}
- {name: an eviction without time, new: {spec: {upgrade: {leaderEvictionTimeoutSeconds: 0}}}, refused: leaderEvictionTimeoutSeconds}
- {name: a recovery, old: {}, new: {spec: {recovery: {replaceLostNodes: WhenDown, nodeDownSeconds: 600, maxConcurrentReplacements: 2}}}}
- {name: a recovery that is too quick, new: {spec: {recovery: {nodeDownSeconds: 5}}}, refused: nodeDownSeconds}

- {name: settings, new: {spec: {settings: {raft.election_timeout_min_ms: "500", log.level: info}}}}
- {name: a setting without a section, new: {spec: {settings: {level: info}}}, refused: section.key}
- {name: a setting that is a number, new: {spec: {settings: {raft.park_after_ms: 5}}}, refused: park_after_ms}
- {name: the id as a setting, new: {spec: {settings: {node.id: "7"}}}, refused: are reserved for the operator}
- {name: the data directory as a setting, new: {spec: {settings: {node.data_dir: /tmp}}}, refused: are reserved for the operator}
- {name: an address as a setting, new: {spec: {settings: {listen.peer: "0.0.0.0:1"}}}, refused: are reserved for the operator}
- {name: other nodes as a setting, old: {}, new: {spec: {settings: {cluster.nodes: "1=a:1,a:2"}}}, refused: are reserved for the operator}
- {name: durability as a setting, new: {spec: {settings: {node.durability: os}}}}

- {name: ports of machines, old: {}, new: {spec: {external: {type: NodePort, port: 30932, trafficPolicy: Local}}}}
- {name: load balancers, new: {spec: {external: {type: LoadBalancer, loadBalancerClass: x, loadBalancerSourceRanges: [192.0.2.0/24]}}}}
- {name: access from outside that ends, old: {spec: {external: {type: NodePort}}}, new: {spec: {external: null}}}
- {name: access from outside without a type, new: {spec: {external: {port: 1}}}, refused: type}
- {name: access from outside by something else, new: {spec: {external: {type: Ingress}}}, refused: type}
- {name: host names, new: {spec: {external: {type: NodePort, hostTemplate: "{node}.kv.example.com"}}}}
- {name: host names behind a prefix, new: {spec: {external: {type: NodePort, hostTemplate: "kv-{node}"}}}}
- {name: one host name for all nodes, new: {spec: {external: {type: NodePort, hostTemplate: kv.example.com}}}, refused: "contains {node}"}
- {name: a host name with a port, new: {spec: {external: {type: NodePort, hostTemplate: "{node}.example.com:1"}}}, refused: "contains {node}"}
- {name: a class for ports of machines, new: {spec: {external: {type: NodePort, loadBalancerClass: x}}}, refused: "require type: LoadBalancer"}
- {name: networks for ports of machines, new: {spec: {external: {type: NodePort, loadBalancerSourceRanges: [192.0.2.0/24]}}}, refused: "require type: LoadBalancer"}

- {name: labels of pods, new: {spec: {podTemplate: {metadata: {labels: {team: shop}, annotations: {note: hello}}}}}}
- {name: a label of the operator, new: {spec: {podTemplate: {metadata: {labels: {dtkv.dev/cluster: other}}}}}, refused: are reserved for the operator}
- {name: a standard label of the operator, new: {spec: {podTemplate: {metadata: {labels: {app.kubernetes.io/name: other}}}}}, refused: are reserved for the operator}
- {name: an annotation of the operator, new: {spec: {podTemplate: {metadata: {annotations: {dtkv.dev/revision: x}}}}}, refused: are reserved for the operator}
- {name: fields of pods, new: {spec: {podTemplate: {spec: {serviceAccountName: shop, containers: [{name: shipper, image: x}]}}}}}
- {name: another volume for data, new: {spec: {podTemplate: {spec: {volumes: [{name: data, emptyDir: {}}]}}}}, refused: data and config are reserved for the operator}
- {name: a volume of its own, new: {spec: {podTemplate: {spec: {volumes: [{name: scratch, emptyDir: {}}], containers: [{name: node, volumeMounts: [{name: scratch, mountPath: /var/lib/dtkv-scratch}]}]}}}}}
- {name: a volume without a name, new: {spec: {podTemplate: {spec: {volumes: [{emptyDir: {}}]}}}}, refused: name}
- {name: a mount over the data, new: {spec: {podTemplate: {spec: {containers: [{name: node, volumeMounts: [{name: scratch, mountPath: /var/lib/dtkv/data}]}]}}}}, refused: cannot have other mounts}
- {name: a mount over the configuration, new: {spec: {podTemplate: {spec: {containers: [{name: node, volumeMounts: [{name: scratch, mountPath: /etc/dtkv}]}]}}}}, refused: cannot have other mounts}
- {name: the data in another container, new: {spec: {podTemplate: {spec: {containers: [{name: shipper, image: x, volumeMounts: [{name: data, mountPath: /var/lib/dtkv, readOnly: true}]}]}}}}}
- {name: fields of pods that are text, new: {spec: {podTemplate: {spec: shop}}}, refused: spec}
- {name: a field that there is not, new: {spec: {replicas: 3}}, refused: unknown field}
- {name: a field that there is not inside of another, new: {spec: {groups: {number: 3}}}, refused: unknown field}
- {name: paused, old: {}, new: {spec: {paused: true}}}

- {name: an identity, old: {}, new: {status: {clusterId: a, nextNodeId: 4, operatorEpoch: 1}}}
- {name: the same identity, old: {status: {clusterId: a, nextNodeId: 4}}, new: {status: {nodes: 3}}}
- {name: another identity, old: {status: {clusterId: a}}, new: {status: {clusterId: b}}, refused: clusterId cannot be changed}
- {name: an identity that goes, old: {status: {clusterId: a}}, new: {status: {clusterId: null}}, refused: clusterId cannot be changed}
- {name: an identity that goes with the status, old: {status: {clusterId: a}}, new: {status: null}, refused: clusterId cannot be changed}
- {name: another time of bootstrap, old: {status: {bootstrappedAt: "2026-11-02T10:00:00Z"}}, new: {status: {bootstrappedAt: "2026-11-02T10:00:01Z"}}, refused: bootstrappedAt cannot be changed}
- {name: a bootstrap that is forgotten, old: {status: {bootstrappedAt: "2026-11-02T10:00:00Z"}}, new: {status: null}, refused: bootstrappedAt cannot be changed}
- {name: a further node id, old: {status: {nextNodeId: 4}}, new: {status: {nextNodeId: 6}}}
- {name: an earlier node id, old: {status: {nextNodeId: 4}}, new: {status: {nextNodeId: 3}}, refused: nextNodeId cannot decrease}
- {name: node ids that are forgotten, old: {status: {nextNodeId: 4}}, new: {status: {nextNodeId: null}}, refused: nextNodeId cannot decrease}
- {name: an earlier epoch, old: {status: {operatorEpoch: 4}}, new: {status: {operatorEpoch: 3}}, refused: operatorEpoch cannot decrease}
- {name: fewer groups made, old: {status: {groupsMade: 16}}, new: {status: {groupsMade: 8}}, refused: groupsMade cannot decrease}
- {name: groups made that are forgotten, old: {status: {groupsMade: 16}}, new: {status: null}, refused: groupsMade cannot decrease}
- {name: a layout, old: {}, new: {status: {layout: {first: 1, last: 16, replicas: 3, hash: h, nodes: [{node: 1, replicas: 0, leaders: 0}]}}}}
- {name: another layout, old: {status: {layout: {first: 1, last: 16, replicas: 3, hash: h, nodes: [{node: 1, replicas: 0, leaders: 0}]}}}, new: {status: {layout: {hash: i}}}, refused: layout cannot be changed}
- {name: a layout that goes before its groups are made, old: {status: {groupsMade: 0, layout: {first: 1, last: 16, replicas: 3, hash: h, nodes: []}}}, new: {status: {layout: null}}, refused: layout cannot be changed}
- {name: a layout that goes with the status, old: {status: {layout: {first: 1, last: 16, replicas: 3, hash: h, nodes: []}}}, new: {status: null}, refused: layout cannot be changed}
- {name: a layout that goes when its groups are made, old: {status: {layout: {first: 1, last: 16, replicas: 3, hash: h, nodes: []}}}, new: {status: {groupsMade: 16, layout: null}}}
- {name: nodes that failed, old: {}, new: {status: {failedNodes: {generation: 2, ids: [4, 5]}}}}
- {name: failed nodes that are forgotten, old: {status: {failedNodes: {generation: 2, ids: [4]}}}, new: {status: {failedNodes: null}}}
- {name: a condition twice, old: {}, new: {status: {conditions: [{type: A, status: "True", reason: R, message: "", lastTransitionTime: "2026-11-02T10:00:00Z"}, {type: A, status: "True", reason: R, message: "", lastTransitionTime: "2026-11-02T10:00:00Z"}]}}, refused: Duplicate value}
- {name: a given CA, new: {spec: {tls: {caSecretName: ours}, access: {mode: Log}}}}
- {name: two signers, new: {spec: {tls: {caSecretName: ours, issuerRef: {name: vault}}}}, refused: cannot be combined}
- {name: a TLS mode that is none, new: {spec: {tls: {mode: Peers}}}, refused: mode}
- {name: a restore, new: {spec: &restore {bootstrap: {backup: {from: {url: "s3://b"}, id: latest}}}}}
- {name: a restore into a cluster without groups, old: {}, new: {spec: *restore}}
- {name: another backup, old: {spec: *restore}, new: {spec: {bootstrap: {backup: {id: c/latest}}}}}
- {name: no restore after all, old: {spec: *restore}, new: {spec: {bootstrap: null}}}
- {name: another backup during the restore, old: &restoring {spec: *restore, status: {restoringFrom: c/b}}, new: {spec: {bootstrap: {backup: {id: c/latest}}}}, refused: spec.bootstrap cannot}
- {name: another location during the restore, old: *restoring, new: {spec: {bootstrap: {backup: {from: {url: "s3://c"}}}}}, refused: spec.bootstrap cannot}
- {name: no backup during the restore, old: *restoring, new: {spec: {bootstrap: null}}, refused: spec.bootstrap cannot}
- {name: other credentials during the restore, old: *restoring, new: {spec: &credentials {bootstrap: {backup: {from: {credentialsSecretName: other}}}}}}
- {name: other credentials after the restore, old: {spec: *restore, status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: *credentials}}
- {name: the restore is over, old: {spec: *restore, status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {bootstrap: null}}}
- {name: an optional backup, new: {spec: &optional {bootstrap: {backup: {from: {url: "s3://b"}, id: latest, optional: true}}}}}
- {name: an optional backup by its id, new: {spec: {bootstrap: {backup: {from: {url: "s3://b"}, id: c/latest, optional: true}}}}, refused: optional requires}
- {name: an optional backup for a running cluster, old: {status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: *optional}}
- {name: a required backup for a running cluster, old: {status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: *restore}, refused: spec.bootstrap cannot}
- {name: an optional backup that moves, old: {spec: *optional, status: {bootstrappedAt: "2026-01-01T00:00:00Z"}}, new: {spec: {bootstrap: {backup: {from: {url: "s3://c"}}}}}}
- {name: a backup that becomes optional during its restore, old: *restoring, new: {spec: *optional}, refused: spec.bootstrap cannot}
- {name: a backup without its cluster, new: {spec: {bootstrap: {backup: {from: {url: "s3://b"}, id: b1}}}}, refused: must be latest}
- {name: a backup in a directory, new: {spec: {bootstrap: {backup: {from: {url: /b}, id: latest}}}}, refused: url must be like}
- {name: a backup without TLS, new: {spec: {bootstrap: {backup: {from: {url: "s3://b", endpoint: "http://s3"}, id: latest}}}}, refused: allowHttp}
- {name: a backup with a key and none, new: {spec: {bootstrap: {backup: {from: {url: "s3://b", keySecretName: key, unencrypted: true}, id: latest}}}}, refused: exclude each other}
- {name: more nodes without moves, new: {spec: {autoscale: {maxNodes: 5}, rebalance: {mode: Manual}}}, refused: requires spec.rebalance.mode}
- {name: a provider, new: {spec: {access: {oidc: {url: "https://login.example", audiences: [dtkv]}}}}}
- {name: a provider without TLS, new: {spec: {access: {oidc: {url: "http://login.example", audiences: [dtkv]}}}}, refused: url}
- {name: a provider for no audience, new: {spec: {access: {oidc: {url: "https://login.example", audiences: []}}}}, refused: audiences}
- {name: a CA beside static keys, new: {spec: {access: {oidc: {url: "https://a", audiences: [a], ca: a, keys: b}}}}, refused: cannot be combined}
