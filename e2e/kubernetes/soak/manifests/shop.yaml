# A tenant with an archived stream, a bucket, an object store and a ServiceAccount login.
apiVersion: weir.dev/v1
kind: Account
metadata: {name: shop, namespace: shop}
spec:
  clusterRef: {name: main, namespace: messaging}
  jetstreamLimits: {fileStore: 640Mi, streams: 20}
  limits: {connections: 100, maxState: 64Mi}
  rateLimits: {messages: 5000, bytes: 20Mi}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: app, namespace: shop}
spec:
  accountRef: {name: shop}
  permissions:
    publish: {allow: ["orders.>", "$JS.>", "$KV.stock.>", "$O.photos.>"]}
    subscribe: {allow: ["_INBOX.>"]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: visitor, namespace: shop}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: visitor, namespace: shop}
spec:
  accountRef: {name: shop}
  authMethod: ServiceAccount
  serviceAccountName: visitor
  permissions:
    publish: {allow: ["visits.>"]}
    subscribe: {allow: ["visits.>"]}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: orders, namespace: shop}
spec:
  accountRef: {name: shop}
  name: ORDERS
  subjects: ["orders.>"]
  duplicateWindow: 5m
  limits:
    maxAge: 30d
    maxMessages: ${retained}
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: orders-worker, namespace: shop}
spec:
  accountRef: {name: shop}
  streamRef: {name: orders}
  ack: {wait: 15s, maxDeliver: 20}
  deadLetter: {stream: FAILED}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: failed, namespace: shop}
spec:
  accountRef: {name: shop}
  name: FAILED
  acceptDeadLettersFrom: [ORDERS, SALES]
  limits: {maxBytes: 32Mi}
---
apiVersion: weir.dev/v1
kind: KVBucket
metadata: {name: stock, namespace: shop}
spec:
  accountRef: {name: shop}
  history: 5
  maxBytes: 16Mi
---
apiVersion: weir.dev/v1
kind: ObjectStore
metadata: {name: photos, namespace: shop}
spec:
  accountRef: {name: shop}
  maxBytes: 32Mi
