# Hourly backups of the Cluster of cluster.yaml to S3, encrypted, with its keys and all its accounts.
#   kubectl create secret generic backup-s3 --from-literal=accessKeyId=... --from-literal=secretAccessKey=...
#   kubectl create secret generic backup-passphrase --from-file=passphrase=FILE   # keep a copy outside Kubernetes
apiVersion: weir.dev/v1
kind: ScheduledBackup
metadata:
  name: hourly
spec:
  schedule: "0 * * * *"
  verifyRestoreEvery: 24h
  immediate: true
  clusterRef:
    name: main
  repository:
    s3:
      bucket: backups
      prefix: main
      # For a service other than AWS, add its URL as `endpoint`.
      secretName: backup-s3
  passphraseSecretRef:
    name: backup-passphrase
    key: passphrase
  retention:
    keepLast: 24
    keepWithin: 7d
