# Created and deleted again and again, under new names.
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: "${name}", namespace: shop}
spec:
  accountRef: {name: shop}
  limits: {maxBytes: 1Mi}
  deletionPolicy: Delete
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: "${name}", namespace: shop}
spec:
  accountRef: {name: shop}
  streamRef: {name: "${name}"}
  deletionPolicy: Delete
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: "${name}", namespace: shop}
spec:
  accountRef: {name: shop}
  permissions:
    publish: {allow: ["${name}"]}
    subscribe: {allow: ["_INBOX.>"]}
