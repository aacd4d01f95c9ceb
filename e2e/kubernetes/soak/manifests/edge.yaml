# The shop's leafnode, which stores sales and forwards them to the hub.
apiVersion: weir.dev/v1
kind: Cluster
metadata: {name: edge, namespace: shop}
spec:
  replicas: 1
  storage: {size: 1Gi}
  jetstream: {domain: edge, fileStore: 64Mi}
  leafnodeRemotes:
  - name: hub
    accountRef: {name: store}
    urls: ["tls://main-leafnode.messaging.svc:7422"]
    credentialsSecretName: link
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: link, namespace: shop}
spec:
  accountRef: {name: shop}
  limits: {allowedConnectionTypes: [Leafnode]}
---
apiVersion: weir.dev/v1
kind: Account
metadata: {name: store, namespace: shop}
spec:
  clusterRef: {name: edge}
  jetstreamLimits: {fileStore: 64Mi}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: till, namespace: shop}
spec:
  accountRef: {name: store}
  permissions:
    publish: {allow: ["sales.>"]}
    subscribe: {allow: ["_INBOX.>"]}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: outbox, namespace: shop}
spec:
  accountRef: {name: store}
  name: OUTBOX
  subjects: ["sales.>"]
  retention: Workqueue
  duplicateWindow: 5m
  discard: {policy: New}
  limits: {maxBytes: 16Mi}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: sales, namespace: shop}
spec:
  accountRef: {name: shop}
  name: SALES
  sources: [{name: OUTBOX, domain: edge}]
  duplicateWindow: 5m
  limits:
    maxAge: 30d
    maxMessages: ${retained}
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: sales-worker, namespace: shop}
spec:
  accountRef: {name: shop}
  streamRef: {name: sales}
  ack: {wait: 15s, maxDeliver: 20}
  deadLetter: {stream: FAILED}
