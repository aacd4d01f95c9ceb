# A new Cluster that boots from the latest backup of backup.yaml. Create its two Secrets in an empty namespace, then:
#   kubectl apply -f examples/restore.yaml -f examples/orders.yaml
apiVersion: weir.dev/v1
kind: Restore
metadata:
  name: recovery
spec:
  clusterRef:
    name: restored
  series: hourly
  repository:
    s3:
      bucket: backups
      prefix: main
      secretName: backup-s3
  passphraseSecretRef:
    name: backup-passphrase
    key: passphrase
---
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: restored
spec:
  bootstrap:
    restoreRef:
      name: recovery
  replicas: 3
  storage:
    size: 2Gi
