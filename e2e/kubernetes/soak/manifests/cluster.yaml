# Follows docs/operate/production.md. The previous release installs these files, so they use only its fields.
apiVersion: weir.dev/v1
kind: Cluster
metadata: {name: main, namespace: messaging}
spec:
  bootstrap: ${bootstrap}
  replicas: 3
  deletionProtection: true
  podTemplate: {onePerNode: true}
  resources:
    requests: {cpu: 500m, memory: "${memory}"}
    limits: {memory: "${memory}"}
  storage: {className: local, size: 2Gi}
  update:
    maintenanceWindows: [{start: "00:00", duration: 24h}]
  allowedNamespaces: [shop, plant, cache]
  namespaceQuotas: [{namespace: "*", fileStore: 4Gi, memoryStore: 1Gi, streams: 50, connections: 500}]
  tokenLogin: {serviceAccounts: {}}
  listeners:
    client: {tls: {secretName: tls}, noAdvertise: true}
    mqtt: {tls: {secretName: tls}, waitForStreams: true, maxSessionExpiry: 1d}
    leafnode: {tls: {secretName: tls}}
  jetstream:
    domain: hub
    # The volumes' size is not enforced, so this is what limits the WAL. The Accounts' limits add up to at most three times this.
    fileStore: 512Mi
    encryption: {secretName: encryption}
    archive: {bucket: archive, prefix: "${archive}", endpoint: "${s3}", secretName: s3, after: 30s, maxCache: 16Mi}
