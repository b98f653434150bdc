# A manifest that can stay in Git: a new cluster restores the newest backup, or starts empty if there is none yet.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: orders
spec:
  version: 0.27.0
  tls: {mode: Required}    # a backup has no modes, so write those that the clients expect
  access: {mode: Enforce}
  bootstrap:
    backup:
      # The same as spec.to below.
      from: {url: "s3://backups/orders", credentialsSecretName: bucket, keySecretName: backup-key}
      id: latest
      optional: true
---
apiVersion: dtkv.dev/v1alpha1
kind: DtKvBackupSchedule
metadata:
  name: nightly
spec:
  clusterRef: {name: orders}
  schedule: "0 3 * * *"
  to: {url: "s3://backups/orders", credentialsSecretName: bucket, keySecretName: backup-key}
  keep: {last: 7, days: 30}
