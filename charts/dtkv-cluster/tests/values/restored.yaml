# A cluster that comes back from its backups, and continues to make them.
spec:
  bootstrap:
    backup: {from: {url: "s3://backups/orders", credentialsSecretName: bucket}, id: latest}
backup:
  to: {url: "s3://backups/orders", credentialsSecretName: bucket}
  keep: {last: 7, days: 30}
  restoreTest: {every: 7d}
networkPolicy:
  clientsFrom: [{podSelector: {matchLabels: {app: shop}}}]
