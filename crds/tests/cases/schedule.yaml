# Rules of DtKvBackupSchedule; see cluster.yaml.
kind: DtKvBackupSchedule
base:
  apiVersion: dtkv.dev/v1alpha1
  kind: DtKvBackupSchedule
  metadata: {name: evening}
  spec: {clusterRef: {name: orders}, schedule: "0 3 * * *", to: {url: "s3://bucket"}}
cases:
- {name: the least that there is, new: {}}
- {name: another cluster, old: {}, new: {spec: {clusterRef: {name: other}}}, refused: cannot be changed}
- {name: a directory, new: {spec: {to: {url: /backups}}}, refused: url must be like}
- {name: a password in the URL, new: {spec: {to: {url: "s3://me:secret@bucket"}}}, refused: without credentials}
- {name: an endpoint without TLS, new: {spec: {to: {endpoint: "http://s3"}}}, refused: allowHttp}
- {name: the same on purpose, new: {spec: {to: {endpoint: "http://s3", allowHttp: true}}}}
- {name: a key and none, new: {spec: {to: {keySecretName: key, unencrypted: true}}}, refused: exclude each other}
- {name: a name with a dot, new: {metadata: {name: a.b}}, refused: the name of}
- {name: keeping none, new: {spec: {keep: {last: 0}}}, refused: last}
- {name: keeping without a rule, new: {spec: {keep: {}}}, refused: keep}
- {name: another time, old: {}, new: {spec: {schedule: "@hourly"}}}
- {name: a field for seconds, new: {spec: {schedule: "0 0 3 * * *"}}, refused: five fields}
