# An encrypted backup every night, and a restore test every week. It names every field; clusterRef, schedule and to.url
# are required.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvBackupSchedule
metadata:
  name: nightly
spec:
  clusterRef: {name: orders}
  schedule: "0 3 * * *"
  timeZone: Europe/Berlin
  to:
    url: s3://backups/orders
    endpoint: https://s3.example.com
    region: eu-central-1
    allowHttp: false
    credentialsSecretName: bucket
    serviceAccountName: default
    instanceCredentials: false
    keySecretName: backup-key
    unencrypted: false
    podMetadata:
      labels: {team: shop}
      annotations: {note: backup of the orders}
    resources:
      requests: {cpu: 500m, memory: 256Mi}
  rate: 50MiB
  keep: {last: 7, days: 30}
  restoreTest:
    every: 7d
    storageSize: 200Gi
    storageClassName: scratch
    resources:
      requests: {memory: 16Gi}
  suspended: false
