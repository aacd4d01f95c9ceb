# The resources whose Secrets record-secrets saves.
apiVersion: weir.dev/v1
kind: Cluster
metadata: {name: main}
spec:
  replicas: 1
  deletionProtection: true
  jetstream:
    encryption: {secretName: cipher}
  listeners:
    client:
      tls: {managed: true}
---
apiVersion: weir.dev/v1
kind: Account
metadata: {name: shop}
spec:
  signingKeys: {}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: clerk}
spec:
  accountRef: {name: shop}
  permissions:
    publish: {allow: ["orders.>"]}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: device}
spec:
  accountRef: {name: shop}
  authMethod: Password
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: browser}
spec:
  accountRef: {name: shop}
  authMethod: Bearer
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: rotated}
spec:
  accountRef: {name: shop}
  rotationOverlap: 400000h
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: removed}
spec:
  accountRef: {name: shop}
