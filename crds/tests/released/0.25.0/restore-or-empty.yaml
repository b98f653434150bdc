# A manifest that can stay in Git: a new cluster restores the newest backup, or starts empty if there is none yet.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: orders
spec:
  version: 0.25.0
  bootstrap:
    backup:
      # The same as spec.to of its DtKvBackupSchedule.
      from: {url: "s3://backups/orders", credentialsSecretName: bucket, keySecretName: backup-key}
      id: latest
      optional: true
