# A private CA of cert-manager, and brokers whose client and route certificates it issues.
{apiVersion: v1, kind: Namespace, metadata: {name: issued}}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: root, namespace: issued}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: ca, namespace: issued}
spec: {isCA: true, commonName: test, secretName: ca, privateKey: {algorithm: ECDSA}, issuerRef: {name: root}}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: ca, namespace: issued}
spec: {ca: {secretName: ca}}
---
apiVersion: weir.dev/v1
kind: Cluster
metadata: {name: main, namespace: issued}
spec:
  replicas: 3
  storage: {size: 1Gi, retention: {whenDeleted: Delete}}
  listeners:
    client: {tls: {issuerRef: {name: ca}}}
    cluster: {tls: {issuerRef: {name: ca}}}
---
apiVersion: weir.dev/v1
kind: Account
metadata: {name: app, namespace: issued}
spec: {jetstreamLimits: {fileStore: 256Mi}}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: app, namespace: issued}
spec: {accountRef: {name: app}}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: load, namespace: issued}
spec: {accountRef: {name: app}, name: LOAD, subjects: [load], replicas: 3}
