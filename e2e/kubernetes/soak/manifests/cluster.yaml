# Only sizes and destinations. Everything else is a default, and test_manifests.py keeps it so.
apiVersion: weir.dev/v1
kind: Cluster
metadata: {name: main, namespace: messaging}
spec:
  bootstrap: ${bootstrap}
  resources:
    requests: {cpu: 500m, memory: "${memory}"}
  storage: {className: local, size: 2Gi}
  allowedNamespaces: [shop, plant, cache]
  namespaceQuotas: [{namespace: "*", fileStore: 4Gi, memoryStore: 1Gi, streams: 50, connections: 500}]
  tokenLogin: {serviceAccounts: {}}
  listeners: {mqtt: {}, leafnode: {}}
  jetstream:
    domain: hub
    # The volumes' size is not enforced, so this is what limits the WAL. The Accounts' limits add up to at most three times this.
    fileStore: 512Mi
    encryption: {secretName: encryption}
    archive: {bucket: archive, prefix: "${archive}", endpoint: "${s3}", secretName: s3, after: 30s, maxCache: 16Mi}
