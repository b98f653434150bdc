# A cluster that begins with the data of the newest backup.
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
      from: {url: "s3://backups/orders", credentialsSecretName: bucket, keySecretName: backup-key}
      id: latest
