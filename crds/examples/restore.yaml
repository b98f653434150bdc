# A cluster that begins with the data of the newest backup.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvCluster
metadata:
  name: orders
spec:
  version: 0.27.0
  bootstrap:
    backup:
      from: {url: "s3://backups/orders", credentialsSecretName: bucket, keySecretName: backup-key}
      id: latest
