apiVersion: weir.dev/v1
kind: ScheduledBackup
metadata: {name: regular, namespace: messaging}
spec:
  schedule: "@every 2m"
  immediate: true
  clusterRef: {name: main}
  repository:
    s3: {bucket: backups, endpoint: "${s3}", secretName: s3}
  passphraseSecretRef: {name: passphrase, key: passphrase}
  retention: {keepLast: 3}
