# One backup of the cluster orders, now.
apiVersion: dtkv.dev/v1alpha1
kind: DtKvBackup
metadata:
  name: before-upgrade
spec:
  clusterRef: {name: orders}
  to: {url: "s3://backups/orders", credentialsSecretName: bucket}
